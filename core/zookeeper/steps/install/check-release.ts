/**
 * Checks the release archive before it is sent to any host. A file on the operator's machine is read in full. For a
 * URL, each host fetches only the first bytes, and checks the SHA-512 later, during the installation.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { constants, gunzipSync } from "node:zlib";
import { abbreviateUrls } from "../../../arguments/secrets";
import { defineProblem, type Problem } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { resolveLocalPath } from "../../../host/local-path";
import type { EnsembleArgs } from "../../config/args";
import { downloadHead } from "./download";

type Release = Pick<EnsembleArgs, "distribution" | "version">;

/** Enough of an archive to read the name of its first file. */
const HEAD_BYTES = 4096;

/**
 * Checks that the release archive is available and has the configured version.
 * @param hosts the hosts that do not have the release yet
 */
export async function checkRelease(release: Release, hosts: readonly Host[]): Promise<Problem[]> {
  const { url } = release.distribution;
  if (hosts.length === 0) return [];
  if (url === undefined) return checkLocalArchive(release);
  return (await Promise.all(hosts.map((host) => checkArchiveUrl(release, url, host)))).flat();
}

/** Checks the file in `distribution.path`, if the release is given as one. */
export async function checkLocalArchive(release: Release): Promise<Problem[]> {
  if (release.distribution.path === undefined) return [];
  const path = resolveLocalPath(release.distribution.path);
  const wanted = release.distribution.sha512.toLowerCase();
  const archive = await readFile(path).catch(() => undefined);
  if (!archive) return [invalidFileProblem(`no file ${path} that can be read`, wanted)];
  const sum = createHash("sha512").update(archive).digest("hex");
  if (sum !== wanted) return [invalidFileProblem(`SHA-512 ${sum} of ${path}`, wanted)];
  return checkArchiveVersion(release, path, archive.subarray(0, HEAD_BYTES));
}

function invalidFileProblem(found: string, wantedSum: string): Problem {
  return {
    code: "release-file-invalid",
    where: "distribution.path",
    found,
    expected: `SHA-512 ${wantedSum}`,
    fix: "Fetch the release again, or compare distribution.sha512 with the .sha512 file published beside it.",
  };
}

async function checkArchiveUrl(release: Release, url: string, host: Host): Promise<Problem[]> {
  const { head, error } = await downloadHead(host, url, HEAD_BYTES);
  const origin = abbreviateUrls(url);
  if (head.length > 0) return checkArchiveVersion(release, origin, head);
  return [
    {
      code: "release-url-fails",
      where: `${host.name}: distribution.url`,
      message: `the download of ${origin} has failed: ${error}. Each new host must be able to fetch it.`,
      fix: "Correct it. Or fetch the release yourself, and name the file in distribution.path.",
    },
  ];
}

/**
 * Checks the version in the first file name, which fills the first 100 bytes of a tar archive:
 * `apache-zookeeper-3.7.1-bin/…`.
 */
function checkArchiveVersion({ version }: Release, origin: string, head: Buffer): Problem[] {
  let firstFileName: string;
  try {
    firstFileName = gunzipSync(head, { finishFlush: constants.Z_SYNC_FLUSH }).toString("latin1", 0, 100);
  } catch {
    return [wrongReleaseProblem(`${origin}, which is not a .tar.gz`, version)];
  }
  const named = /zookeeper-(\d+\.\d+\.\d+(?:-alpha|-beta)?)/.exec(firstFileName)?.[1];
  // A name without a version leaves nothing to compare.
  if (named === undefined || named === version) return [];
  return [wrongReleaseProblem(`ZooKeeper ${named} in ${origin}`, version)];
}

const wrongReleaseProblem = defineProblem("release-differs", (found: string, version: string) => ({
  where: "distribution",
  found,
  expected: `the binary release of version ${version}`,
  fix: "Set version to the release that the archive contains, or point distribution.url or distribution.path at the -bin.tar.gz archive of the wanted version. Then run the same command again.",
}));
