/**
 * Preflight checks of an ensemble's directories: where their symbolic links lead, and whether they hold unrelated
 * files.
 */
import { posix } from "node:path";
import { defineProblem, type Problem } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { quote } from "../../../host/quote";
import { defineScript } from "../../../host/script";
import { getReleaseDirectory, type EnsembleArgs } from "../../config/args";
import { listJvmLogFiles } from "../../config/jvm-flags";
import {
  containsPath,
  DIRECTORY_ARGUMENTS,
  isSystemDirectory,
  OWN_NAME_PATTERNS,
  type DirectoryArgument,
} from "../../config/own-directories";

export const resolveDirectoriesScript = defineScript<{
  home: string;
  dataDir: string;
  dataLogDir: string;
  logDir: string;
  args: readonly string[];
}>(__dirname, "scripts/resolve-directories.sh", { isShared: true }).returning(({ stdout }) => {
  const lines = stdout.split("\n");
  return { realPaths: lines.slice(0, 4), installedLines: lines.slice(4) };
});

export const listDirectoryScript = defineScript<{ directory: string; args: readonly string[] }>(
  __dirname,
  "scripts/list-directory.sh",
  { isShared: true },
).returning(({ stdout }) => stdout.split("\n").filter((path) => path !== ""));

/**
 * Checks that each directory can safely be given to the server's user. Directories that the installed configuration
 * already names are skipped, because they already belong to that user and a refusal would only prevent repairs.
 * @param host must be connected as root
 */
export async function checkInstallDirectories(host: Host, args: EnsembleArgs): Promise<Problem[]> {
  const given = [getReleaseDirectory(args), ...DIRECTORY_ARGUMENTS.map((argument) => args[argument])];
  const lines = [
    `dataDir=${args.dataDir}`,
    `dataLogDir=${args.dataLogDir}`,
    `export ZOO_LOG_DIR=${quote(args.logDir)}`,
  ];
  const { dataDir, dataLogDir, logDir } = args;
  const { realPaths, installedLines } = await host.query(resolveDirectoriesScript, {
    home: getReleaseDirectory(args),
    dataDir,
    dataLogDir,
    logDir,
    args: lines,
  });
  const [home = getReleaseDirectory(args), ...real] = given.map((path, index) => realPaths[index] || path);
  const directories = DIRECTORY_ARGUMENTS.map((argument, index) => ({
    argument,
    real: real[index] ?? args[argument],
  }));
  const fresh = directories.filter((_, index) => !installedLines.includes(lines[index] ?? ""));
  const realLogDir = directories.find(({ argument }) => argument === "logDir")?.real ?? logDir;
  const jvmLogs = listJvmLogFiles(args).inLogDir.map((file) =>
    posix.join(realLogDir, `${file.replace(/%[pt]/g, "*")}*`),
  );
  const found = await Promise.all(
    fresh.map(async (directory): Promise<Problem[]> => {
      const reason =
        describeMisplacement(directory, home, directories) ??
        (await describeForeignFiles(host, directory, { home, directories, jvmLogs }));
      if (reason === undefined) return [];
      const { argument } = directory;
      return [
        {
          code: "folder-not-exclusive",
          where: `${host.name}:${args[argument]}`,
          message:
            `this directory cannot be used, because the check found ${reason}. ` +
            `The ensemble needs one of its own, which is given to ${args.runAs} and closed to other users.`,
          fix: `Set ${argument} to a new directory, such as /srv/zookeeper/${argument.replace(/Dir$/, "")}.`,
        },
      ];
    }),
  );
  return found.flat();
}

type ConfiguredFiles = { readonly files: ReadonlyMap<string, string> };

/**
 * Refuses to move the logs of installed servers to a default that has changed since their installation. The installed
 * directory is not adopted instead, because one host could then choose what is given to the servers' user on the others.
 */
export function checkLogDirUnchanged(
  { logDir }: EnsembleArgs,
  servers: readonly (ConfiguredFiles & { readonly replaced?: ConfiguredFiles })[],
): Problem[] {
  const installed = servers
    .flatMap(({ files, replaced }) => [...files, ...(replaced?.files ?? [])])
    .filter(([path]) => posix.basename(path) === "java.env")
    .flatMap(([, content]) => /^export ZOO_LOG_DIR='?([\w.@+,:=/-]+)'?$/m.exec(content)?.[1] ?? [])
    .find((directory) => directory !== logDir);
  return installed === undefined ? [] : [logDirUnsetProblem(installed, logDir)];
}

const logDirUnsetProblem = defineProblem("log-directory-unset", (installed: string, fallback: string) => ({
  where: "logDir",
  message: `this is not set, but the installed servers log to ${installed}, and the default is ${fallback}.`,
  fix: `Set logDir: ${installed} to keep it, or logDir: ${fallback} to change it with a rolling restart.`,
}));

interface ResolvedDirectory {
  readonly argument: DirectoryArgument;
  /** The path with all symbolic links resolved. */
  readonly real: string;
}

function describeMisplacement(
  { real }: ResolvedDirectory,
  home: string,
  all: readonly ResolvedDirectory[],
): string | undefined {
  if (isSystemDirectory(real)) return `the system directory ${real}`;
  if (containsPath(home, real)) return `${real}, inside the release, which is replaced and removed`;
  const data = all.find((other) => /^(version-2|myid)/.test(posix.relative(other.real, real)));
  return data && `${real}, inside ZooKeeper's own files in ${data.argument}, which a move replaces`;
}

/**
 * Describes the unrelated files in a directory. The ensemble's other directories, the release and the JVM's logs may be
 * nested in it, and the directories in between are accepted if they hold nothing else.
 */
async function describeForeignFiles(
  host: Host,
  { real }: ResolvedDirectory,
  {
    home,
    directories,
    jvmLogs,
  }: {
    readonly home: string;
    readonly directories: readonly ResolvedDirectory[];
    readonly jvmLogs: readonly string[];
  },
): Promise<string | undefined> {
  const inside = [home, ...jvmLogs, ...directories.map((other) => other.real)].filter(
    (path) => path !== real,
  );
  const names = directories
    .filter((other) => other.real === real)
    .flatMap(({ argument }) => OWN_NAME_PATTERNS[argument]);
  const skipped = [
    ...inside,
    ...[...names, "lost+found"].map((name) => posix.join(real, name)),
    // Leftovers of an interrupted installation next to the release.
    ...[".apache-zookeeper-*", ".unpack-*"].map((name) => posix.join(posix.dirname(home), name)),
  ];
  const paths = await host.query(listDirectoryScript, {
    directory: real,
    args: skipped.flatMap((path) => ["-o", "-path", path]),
  });
  const others = paths.filter((path) => !inside.some((own) => containsPath(path, own)));
  return others.length === 0 ? undefined : `unrelated files, such as ${others.slice(0, 3).join(", ")}`;
}
