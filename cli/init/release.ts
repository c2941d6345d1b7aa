/** Chooses the ZooKeeper release for the new hosts and determines its checksum. */
import { createHash } from "node:crypto";
import { createReadStream, existsSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import { pipeline } from "node:stream/promises";
import { gt, valid } from "semver";
import { defineProblem, Refusal, getErrorText } from "../../core/engine/errors";
import { resolveLocalPath, toPortablePath } from "../../core/host/local-path";
import { ensembleSchema } from "../../core/zookeeper/config/args";

interface ReleaseOptions {
  readonly release?: string;
  /** The path of a release archive on this machine. */
  readonly distribution?: string;
}

/**
 * @param running the source's version
 * @returns the arguments `version` and `distribution`
 */
export async function findRelease(
  { release, distribution }: ReleaseOptions,
  running: string | undefined,
  get = fetch,
) {
  const defaultVersion = ensembleSchema.shape.version.parse(undefined);
  const versionInFileName = /\d+\.\d+\.\d+/.exec(basename(distribution ?? ""))?.[0];
  const version =
    release ??
    versionInFileName ??
    (valid(running) && running && gt(running, defaultVersion) ? running : defaultVersion);
  if (distribution !== undefined) {
    const path = resolveLocalPath(distribution);
    const hash = createHash("sha512");
    await pipeline(createReadStream(path), hash).catch((error: unknown) => {
      throw new Refusal([checksumUnavailableProblem(path, getErrorText(error))]);
    });
    return { version, distribution: { path: toPortablePath(distribution), sha512: hash.digest("hex") } };
  }
  const url = `https://archive.apache.org/dist/zookeeper/zookeeper-${version}/apache-zookeeper-${version}-bin.tar.gz`;
  return { version, distribution: { url, sha512: await fetchChecksum(`${url}.sha512`, get) } };
}

/**
 * Compares an archive's checksum with the `.sha512` file beside it, which Apache publishes with each release.
 * @returns a line that tells the operator whether the archive was verified
 * @throws Refusal if that file has another checksum, or none
 */
export function verifyLocalArchive(archive: string, sha512: string): string {
  const path = `${resolveLocalPath(archive)}.sha512`;
  if (!existsSync(path))
    return `Not verified: ${archive}. Compare the stack's sha512 with the published checksum.`;
  const published = findChecksum(readFileSync(path, "utf8"));
  if (published?.toLowerCase() !== sha512)
    throw new Refusal([checksumDiffersProblem(path, published, sha512)]);
  return `Verified ${archive} against its .sha512 file.`;
}

function findChecksum(text: string): string | undefined {
  return /\b[0-9a-f]{128}\b/i.exec(text)?.[0];
}

async function fetchChecksum(url: string, get: typeof fetch): Promise<string> {
  const createRefusal = (found: string) => new Refusal([checksumUnavailableProblem(url, found)]);
  try {
    const answer = await get(url, { redirect: "error", signal: AbortSignal.timeout(30_000) });
    const sha512 = findChecksum(await answer.text());
    if (answer.ok && sha512) return sha512;
    throw createRefusal(answer.ok ? "no checksum in the answer" : `the status ${answer.status}`);
  } catch (error) {
    if (error instanceof Refusal) throw error;
    throw createRefusal(`no answer: ${getErrorText((error as Error).cause ?? error)}`);
  }
}

const checksumUnavailableProblem = defineProblem("init-release-unknown", (where: string, found: string) => ({
  where,
  found,
  expected: "the SHA-512 of a release",
  fix: "Check --release. Without internet, fetch apache-zookeeper-VERSION-bin.tar.gz yourself, check it, and name it by --distribution.",
}));

// @cause The release archive does not match the .sha512 file beside it.
const checksumDiffersProblem = defineProblem(
  "init-archive-checksum-differs",
  (where: string, published: string | undefined, actual: string) => ({
    where,
    found: published ?? "no checksum",
    expected: `${actual}, the SHA-512 of the archive`,
    fix: "Download both files again from Apache.",
  }),
);
