/** The preflight of an ensemble's folders: where their links lead, and whether they hold files of others. */
import { posix } from "node:path";
import type { Problem } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { quote } from "../../../host/quote";
import type { EnsembleArgs } from "../../config/args";
import { homeOf } from "../../config/args";
import type { FolderArgument } from "../../config/own-folders";
import { FOLDER_ARGUMENTS, isIn, isSystemFolder, OWN_NAMES } from "../../config/own-folders";

/**
 * Folders that the installed configuration names already are left out. They were given away before, and a refusal would
 * only keep the ensemble from being repaired.
 * @param host must be root there
 */
export async function checkFolders(host: Host, args: EnsembleArgs): Promise<Problem[]> {
  const given = [homeOf(args), ...FOLDER_ARGUMENTS.map((argument) => args[argument])];
  const lines = [
    `dataDir=${args.dataDir}`,
    `dataLogDir=${args.dataLogDir}`,
    `export ZOO_LOG_DIR=${quote(args.logDir)}`,
  ];
  const said = (await host.script(RESOLVE, [...given, ...lines])).stdout.split("\n");
  const [home = homeOf(args), ...real] = given.map((path, at) => said[at] || path);
  const folders = FOLDER_ARGUMENTS.map((argument, at) => ({ argument, real: real[at] ?? args[argument] }));
  const fresh = folders.filter((_, at) => !said.includes(lines[at] ?? ""));
  const found = await Promise.all(
    fresh.map(async (folder): Promise<Problem[]> => {
      const reason = whyMisplaced(folder, home, folders) ?? (await othersIn(host, folder, { home, folders }));
      if (reason === undefined) return [];
      const { argument } = folder;
      return [
        {
          code: "folder-not-exclusive",
          where: `${host.name}:${args[argument]}`,
          found: reason,
          expected: `a folder for this ensemble alone: it is given to ${args.runAs}, and closed to everybody else`,
          fix: `Set ${argument} to a new folder, such as /srv/zookeeper/${argument.replace(/Dir$/, "")}.`,
        },
      ];
    }),
  );
  return found.flat();
}

interface Folder {
  readonly argument: FolderArgument;
  /** With all links resolved. */
  readonly real: string;
}

function whyMisplaced({ real }: Folder, home: string, all: readonly Folder[]): string | undefined {
  if (isSystemFolder(real)) return `the system's folder ${real}`;
  if (isIn(home, real)) return `${real}, inside the release, which is replaced and removed`;
  const data = all.find((other) => /^(version-2|myid)/.test(posix.relative(other.real, real)));
  return data && `${real}, inside ZooKeeper's own files in ${data.argument}, which a move replaces`;
}

/** One folder may lie in another, and so may the release. The folders between them count as ours if nothing else is there. */
async function othersIn(
  host: Host,
  { real }: Folder,
  { home, folders }: { readonly home: string; readonly folders: readonly Folder[] },
): Promise<string | undefined> {
  const inside = [home, ...folders.map((one) => one.real)].filter((one) => one !== real);
  const names = folders.filter((one) => one.real === real).flatMap(({ argument }) => OWN_NAMES[argument]);
  const skipped = [
    ...inside,
    ...[...names, "lost+found"].map((name) => posix.join(real, name)),
    // What an installation that was cut off has left beside the release.
    ...[".apache-zookeeper-*", ".unpack-*"].map((name) => posix.join(posix.dirname(home), name)),
  ];
  const { stdout } = await host.script(LIST, [real, ...skipped.flatMap((path) => ["-o", "-path", path])]);
  const others = stdout.split("\n").filter((path) => path !== "" && !inside.some((own) => isIn(path, own)));
  return others.length === 0 ? undefined : `files of others, such as ${others.slice(0, 3).join(", ")}`;
}

/** $1 home, $2 to $4 the folders, $5 to $7 their lines. Prints four real paths, then the lines that are installed. */
const RESOLVE = `
realpath -m -- "$1" "$2" "$3" "$4" || exit 1
grep -hsxF -e "$5" -e "$6" -e "$7" "$1/conf/zoo.cfg" "$1/conf/java.env"
true`;

/** $1 folder, then find's tests for what is skipped. A folder that cannot be read is listed, so it is refused. */
const LIST = `
folder=$1; shift
[ -e "$folder" ] || exit 0
[ -d "$folder" ] || { echo "$folder, which is no folder"; exit 0; }
find "$folder" -mindepth 1 \\( -false "$@" \\) -prune -o -print 2>&1 | head -n 50`;
