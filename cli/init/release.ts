/** Chooses the ZooKeeper release that `init` writes for the new hosts, and determines its checksum. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { createReadStream, existsSync, readFileSync } from "node:fs";
import { pipeline } from "node:stream/promises";
import { promisify } from "node:util";
import { z } from "zod";
import { readArguments } from "../../core/arguments/read";
import { defineProblem, getErrorText, Refusal } from "../../core/engine/errors";
import { resolveLocalPath, toPortablePath } from "../../core/host/local-path";
import { ensembleSchema, findVersionInFileName } from "../../core/zookeeper/config/args";
import { RECOMMENDED_VERSION } from "../../core/zookeeper/config/releases";
import type { OperatorPrompt } from "./operator";

interface ReleaseOptions {
  readonly release?: string;
  /** The path of a release archive on this machine. */
  readonly distribution?: string;
}

const releaseOptionSchema = z.object({ "--release": ensembleSchema.shape.version });

/** The target's arguments `version` and `distribution`. */
export type Release = Awaited<ReturnType<typeof findRelease>>;

/** Takes the release from the options, or asks for it. For a local archive, it also says whether that could be verified. */
export async function chooseRelease(options: ReleaseOptions, operator: OperatorPrompt): Promise<Release> {
  const release = await findRelease({ ...options, release: await chooseVersion(options, operator) });
  if (options.distribution !== undefined)
    operator.log(verifyLocalArchive(options.distribution, release.distribution.sha512));
  return release;
}

/** Computes the checksum of a local archive, or else fetches the one that Apache publishes. */
export async function findRelease(
  { release: version, distribution }: ReleaseOptions & { readonly release: string },
  get = download,
) {
  const read = readArguments(releaseOptionSchema, { "--release": version });
  if ("problems" in read) throw new Refusal(read.problems);
  if (distribution !== undefined) {
    const sha512 = await computeChecksum(resolveLocalPath(distribution));
    return { version, distribution: { path: toPortablePath(distribution), sha512 } };
  }
  const url = `https://archive.apache.org/dist/zookeeper/zookeeper-${version}/apache-zookeeper-${version}-bin.tar.gz`;
  return { version, distribution: { url, sha512: await fetchChecksum(`${url}.sha512`, get) } };
}

/**
 * Takes the version from the options, or else asks for it.
 * @throws Refusal if there is no terminal to ask in
 */
export async function chooseVersion(
  { release, distribution }: ReleaseOptions,
  operator: Pick<OperatorPrompt, "askWithSuggestion">,
): Promise<string> {
  const question =
    distribution === undefined
      ? "The ZooKeeper version to install"
      : `The ZooKeeper version in ${distribution}`;
  const namedVersion = release ?? findVersionInFileName(distribution ?? "");
  const version = namedVersion ?? (await operator.askWithSuggestion(question, RECOMMENDED_VERSION));
  if (version === undefined) throw new Refusal([versionMissingProblem()]);
  return version;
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

async function fetchChecksum(url: string, get: typeof download): Promise<string> {
  const createRefusal = (reason: string) => new Refusal([checksumUnavailableProblem(url, reason)]);
  let answer: Response;
  let text: string;
  try {
    answer = await get(url);
    text = await answer.text();
  } catch (error) {
    if (error instanceof Refusal) throw error;
    throw createRefusal(`no answer: ${getErrorText((error as Error).cause ?? error)}`);
  }
  if (!answer.ok) throw createRefusal(`the status ${answer.status}`);
  const sha512 = findChecksum(text);
  if (!sha512) throw createRefusal("no checksum in the answer");
  return sha512;
}

async function computeChecksum(path: string): Promise<string> {
  const hash = createHash("sha512");
  await pipeline(createReadStream(path), hash).catch((error: unknown) => {
    throw new Refusal([checksumUnavailableProblem(path, getErrorText(error))]);
  });
  return hash.digest("hex");
}

const DOWNLOAD_TIMEOUT_SECONDS = 30;

/**
 * With a proxy, curl is used. Node's `setGlobalProxyFromEnv` rejects values of HTTPS_PROXY that other tools accept, such
 * as `host:3128` and `socks5h://host`. curl also trusts the system's certificates, as a proxy that inspects TLS requires.
 */
async function download(url: string): Promise<Response> {
  if (!process.env["HTTPS_PROXY"] && !process.env["https_proxy"])
    return fetch(url, { redirect: "error", signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_SECONDS * 1000) });
  const args = ["-qsS", "--max-time", String(DOWNLOAD_TIMEOUT_SECONDS), "--write-out", "%{http_code}", url];
  const { stdout } = await promisify(execFile)("curl", args, { env: process.env }).catch(
    ({ stderr }: { stderr?: string }) => {
      throw new Error(`${stderr?.trim() || "curl cannot be run"} (HTTPS_PROXY is set)`);
    },
  );
  // `--write-out` has appended the three digits of the status to the body.
  return new Response(stdout.slice(0, -3), { status: Number(stdout.slice(-3)) });
}

const versionMissingProblem = defineProblem("init-version-missing", () => ({
  where: "--release",
  message:
    "no ZooKeeper runs on the new hosts, the version to install is not named, and there is no terminal to ask in.",
  fix: `Run init again with --release ${RECOMMENDED_VERSION}, or with another version.`,
}));

const checksumUnavailableProblem = defineProblem("init-release-unknown", (where: string, reason: string) => ({
  where,
  message: `the release's SHA-512 cannot be determined: ${reason}.`,
  fix: "Check --release, and set HTTPS_PROXY if you need a proxy. Without internet, fetch apache-zookeeper-VERSION-bin.tar.gz yourself, check it, and name it by --distribution.",
}));

const checksumDiffersProblem = defineProblem(
  "init-archive-checksum-differs",
  (where: string, published: string | undefined, actual: string) => ({
    where,
    found: published ?? "no checksum",
    expected: `${actual}, the SHA-512 of the archive`,
    fix: "Download both files again from Apache.",
  }),
);
