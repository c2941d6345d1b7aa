/** Chooses the ZooKeeper release that `init` writes for the new hosts, and determines its checksum. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { createReadStream, existsSync, readFileSync } from "node:fs";
import { pipeline } from "node:stream/promises";
import { promisify } from "node:util";
import { z } from "zod";
import { readArguments } from "../../core/arguments/read";
import { abbreviateUrls } from "../../core/arguments/secrets";
import { defineProblem, getErrorText, Refusal } from "../../core/engine/errors";
import { resolveLocalPath, toPortablePath } from "../../core/host/local-path";
import { ensembleSchema, findVersionInFileName } from "../../core/zookeeper/config/args";
import { RECOMMENDED_VERSION } from "../../core/zookeeper/config/releases";
import type { OperatorPrompt } from "./operator";

interface ReleaseOptions {
  readonly release?: string;
  /** The path of a release archive on this machine, or its URL on a mirror. */
  readonly distribution?: string;
}

const releaseOptionSchema = z.object({ "--release": ensembleSchema.shape.version });
const distributionOptionSchema = z.object({ "--distribution": ensembleSchema.shape.distribution.shape.url });

/** The target's arguments `version` and `distribution`. */
export type Release = Awaited<ReturnType<typeof findRelease>>;

/** Takes the release from the options, or asks for it. For a named archive, it also says whether that could be verified. */
export async function chooseRelease(options: ReleaseOptions, operator: OperatorPrompt): Promise<Release> {
  const release = await findRelease({ ...options, release: await chooseVersion(options, operator) });
  const { distribution: archive } = options;
  if (archive === undefined) return release;
  const { sha512 } = release.distribution;
  operator.log(
    isUrl(archive) ? await verifyMirroredArchive(archive, sha512) : verifyLocalArchive(archive, sha512),
  );
  return release;
}

/** Computes the checksum of a named archive, or else fetches the one that Apache publishes. */
export async function findRelease(
  { release: version, distribution }: ReleaseOptions & { readonly release: string },
  get = download,
) {
  const read = readArguments(releaseOptionSchema, { "--release": version });
  if ("problems" in read) throw new Refusal(read.problems);
  if (distribution !== undefined && isUrl(distribution))
    return {
      version,
      distribution: { url: distribution, sha512: await computeMirroredChecksum(distribution) },
    };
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
  { release, distribution: archive }: ReleaseOptions,
  operator: Pick<OperatorPrompt, "askWithSuggestion">,
): Promise<string> {
  const distribution = archive === undefined ? undefined : abbreviateUrls(archive);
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
  return compareWithPublished(archive, sha512, existsSync(path) ? readFileSync(path, "utf8") : undefined);
}

/** A mirror need not have the `.sha512` file, and a signature is valid only for the archive. */
async function verifyMirroredArchive(url: string, sha512: string): Promise<string> {
  const checksumUrl = url.replace(/(?=[?#]|$)/, ".sha512");
  const published = await runCurl(checksumUrl, MIRROR_OPTIONS).then(String, () => "");
  return compareWithPublished(abbreviateUrls(url), sha512, findChecksum(published));
}

/** @param checksumText the content of the archive's `.sha512` file, if there is one */
function compareWithPublished(archive: string, sha512: string, checksumText: string | undefined): string {
  if (checksumText === undefined)
    return `Not verified: ${archive}. Compare the stack's sha512 with the published checksum.`;
  const published = findChecksum(checksumText);
  if (published?.toLowerCase() !== sha512)
    throw new Refusal([checksumDiffersProblem(`${archive}.sha512`, published, sha512)]);
  return `Verified ${archive} against its .sha512 file.`;
}

function isUrl(archive: string): boolean {
  return archive.includes("://");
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

async function computeMirroredChecksum(url: string): Promise<string> {
  const read = readArguments(distributionOptionSchema, { "--distribution": url });
  if ("problems" in read) throw new Refusal(read.problems);
  const archive = await runCurl(url, MIRROR_OPTIONS).catch((error: unknown) => {
    throw new Refusal([checksumUnavailableProblem(abbreviateUrls(url), getErrorText(error))]);
  });
  return createHash("sha512").update(archive).digest("hex");
}

const DOWNLOAD_TIMEOUT_SECONDS = 30;
const MAX_DOWNLOAD_BYTES = 2 ** 29;
/** As the hosts will fetch the archive. The time limit applies to a transfer that has stalled. */
const MIRROR_OPTIONS = [
  "--fail",
  "--location",
  "--connect-timeout",
  String(DOWNLOAD_TIMEOUT_SECONDS),
  "--speed-time",
  String(DOWNLOAD_TIMEOUT_SECONDS),
];

/**
 * With a proxy, curl is used. Node's `setGlobalProxyFromEnv` rejects values of HTTPS_PROXY that other tools accept, such
 * as `host:3128` and `socks5h://host`. curl also trusts the system's certificates, as a proxy that inspects TLS requires.
 */
async function download(url: string): Promise<Response> {
  if (!process.env["HTTPS_PROXY"] && !process.env["https_proxy"])
    return fetch(url, { redirect: "error", signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_SECONDS * 1000) });
  const options = ["--max-time", String(DOWNLOAD_TIMEOUT_SECONDS), "--write-out", "%{http_code}"];
  const output = await runCurl(url, options).then(String, (error: unknown) => {
    throw new Error(`${getErrorText(error)} (HTTPS_PROXY is set)`);
  });
  // `--write-out` has appended the three digits of the status to the body.
  return new Response(output.slice(0, -3), { status: Number(output.slice(-3)) });
}

/** The URL may have a password, and so may a proxy's. So curl reads it from standard input, and its messages are abbreviated. */
async function runCurl(url: string, options: readonly string[]): Promise<Buffer> {
  const args = ["-qsS", "--globoff", ...options, "--config", "-"];
  const running = promisify(execFile)("curl", args, {
    env: process.env,
    encoding: "buffer",
    maxBuffer: MAX_DOWNLOAD_BYTES,
  });
  // Writing fails if curl cannot be run, which the result reports.
  running.child.stdin?.on("error", () => {}).end(`url = ${JSON.stringify(new URL(url).href)}\n`);
  const { stdout } = await running.catch(({ stderr = "" }: { stderr?: Buffer | string }) => {
    throw new Error(abbreviateUrls(String(stderr).trim()) || "curl cannot be run");
  });
  return stdout;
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
  fix: "Check --release and --distribution, and set HTTPS_PROXY if you need a proxy. Without internet, fetch apache-zookeeper-VERSION-bin.tar.gz yourself, check it, and name it by --distribution.",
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
