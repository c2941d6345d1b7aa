/**
 * Reads the configuration files of a managed server from its host, so that the planner can compare them with the files that the
 * arguments describe. It also finds what an unfinished change has left there: copies of the previous files, or a previous release.
 */
import { requestEach } from "../../../engine/concurrently";
import { prefetch } from "../../../engine/observation";
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { getFileEncoding, renderConfigFiles, SECRET_MODE, type ConfigFile } from "../../config/config-files";
import { RENAMED_MYID } from "../../server/disable";
import { readPreviousFiles } from "./previous-files";

export interface ManagedHost {
  readonly host: Host;
  readonly args: EnsembleArgs;
  /** The files that the arguments describe for this host. */
  readonly wantedFiles: readonly ConfigFile[];
  /** The releases that have a zoo.cfg on the host: none before the installation, and up to two during an upgrade. */
  readonly versions: readonly string[];
}

/** During an upgrade, the previous release, which is still configured on the host. */
export interface ReplacedRelease {
  readonly version: string;
  /** The content of its files, by the paths that those files have in the wanted release, so that the two can be compared. */
  readonly files: ReadonlyMap<string, string>;
}

interface ObservedFiles {
  /** The content of each wanted file that exists, by path. */
  readonly contents: ReadonlyMap<string, string>;
  /** Whether an unfinished change has kept copies of the previous files. */
  readonly hasPreviousFiles: boolean;
  readonly replaced: ReplacedRelease | undefined;
}

/** Begins the reads of this file without waiting for them, so that they share a round trip with the caller's next request. */
export function prefetchFiles({ host, args, wantedFiles, versions }: ManagedHost): void {
  for (const { path } of wantedFiles) prefetch(() => host.readFile(path));
  prefetch(() => host.readFile(getRenamedMyidPath(args)));
  if (versions.length > 0) prefetch(() => readPreviousFiles(host, args));
}

export async function observeFiles(managedHost: ManagedHost): Promise<ObservedFiles> {
  const { host, wantedFiles } = managedHost;
  const [exposedPaths, hasPreviousFiles, replaced, fileContents] = await Promise.all([
    findExposedSecrets(host, wantedFiles),
    hasCopiesOfPreviousFiles(managedHost),
    readReplacedRelease(managedHost),
    requestEach(wantedFiles, ({ path }) => host.readFile(path)),
  ]);
  const contents = new Map<string, string>();
  for (const [file, content] of fileContents) {
    // A file that exposes its secrets counts as missing, so that it is written again.
    if (content && !exposedPaths.includes(file.path))
      contents.set(file.path, content.toString(getFileEncoding(file)));
  }
  return { contents, hasPreviousFiles, replaced };
}

export const findExposedFilesScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "scripts/find-exposed-files.sh",
).returning((output) => output.all("exposed"));

/** Returns the paths of the files with secrets that other users can read. */
export async function findExposedSecrets(host: Host, files: readonly ConfigFile[]): Promise<string[]> {
  const args = files.filter(({ mode }) => mode === SECRET_MODE).map(({ path }) => path);
  return args.length === 0 ? [] : host.query(findExposedFilesScript, { args });
}

async function hasCopiesOfPreviousFiles({ host, args, versions }: ManagedHost): Promise<boolean> {
  if (versions.length === 0) return false;
  return (await readPreviousFiles(host, args)).length > 0;
}

async function readReplacedRelease({
  host,
  args,
  versions,
}: ManagedHost): Promise<ReplacedRelease | undefined> {
  const version = versions.find((installed) => installed !== args.version);
  if (version === undefined) return undefined;
  const oldArgs = { ...args, version };
  const readEntry = async (relativePath: string) => {
    const content = await host.readFile(getReleaseDirectory(oldArgs) + relativePath);
    return [getReleaseDirectory(args) + relativePath, String(content ?? "")] as const;
  };
  const entries = await Promise.all(listPathsInRelease(oldArgs, host.name).map(readEntry));
  return { version, files: new Map(entries) };
}

/** Lists the configuration files inside the release's directory, by relative paths such as `/conf/zoo.cfg`. */
function listPathsInRelease(args: EnsembleArgs, hostName: string): string[] {
  const home = getReleaseDirectory(args);
  // Only the paths are used, and they do not depend on the version of Java.
  const paths = renderConfigFiles(args, hostName, { javaMajor: 0 }).map(({ path }) => path);
  return paths.filter((path) => path.startsWith(`${home}/`)).map((path) => path.slice(home.length));
}

/**
 * A migration disables a server by renaming its `myid`, and the next start renames the file back. So on a server that is down, the
 * renamed file counts as `myid`, and is no reason to change the server.
 * @returns the contents, with that file added if it applies
 */
export async function addRenamedMyid(
  { host, args }: ManagedHost,
  contents: ReadonlyMap<string, string>,
  { isDown }: { readonly isDown: boolean },
): Promise<ReadonlyMap<string, string>> {
  const myidPath = `${args.dataDir}/myid`;
  if (contents.has(myidPath)) return contents;
  const renamedMyid = await host.readFile(getRenamedMyidPath(args));
  if (!renamedMyid || !isDown) return contents;
  return new Map([...contents, [myidPath, renamedMyid.toString("utf8")]]);
}

function getRenamedMyidPath({ dataDir }: EnsembleArgs): string {
  return `${dataDir}/${RENAMED_MYID}`;
}
