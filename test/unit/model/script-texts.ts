/**
 * What each of the product's shell scripts does to a fake host, and what it prints. Whether the scripts really do that
 * is for the contract tests and the lab to show.
 *
 * An entry mirrors its script statement by statement, and must not be more forgiving.
 */
import { posix } from "node:path";
import { CommandFailed } from "../../../core/engine/errors";
import { NO_LOG, NO_LOG_DIR } from "../../../core/zookeeper/protocol/files/file-name";
import { startConsumer, stopConsumer } from "./clients";
import type { Cluster, Machine, ServerMachine } from "./cluster";
import { EMPTY_LOG } from "./data-files";
import type { Disk } from "./disk";
import { NotModelled } from "./not-modelled";
import { loadData, writeSnapshot } from "./zookeeper";
import { RENAMED_MYID } from "../../../core/zookeeper/server/disable";

const FENCE_NAMES = [NO_LOG, NO_LOG_DIR];

interface Context {
  readonly cluster: Cluster;
  readonly machine: Machine;
  /** The same machine, for scripts that only run on the host of a ZooKeeper server. */
  readonly server: ServerMachine;
  readonly disk: Disk;
}

/** Gets "$1", "$2", …. @returns the lines that the script prints. Anything but strings is ignored. */
type Script = (context: Context, ...args: string[]) => unknown;

/** The user's commands for the consumer, by their whole text. */
export const CONSUMER_COMMANDS = {
  "app restart": ({ cluster }) => startConsumer(cluster),
  "app stop": ({ cluster }) => stopConsumer(cluster),
  "app health"({ cluster, machine }) {
    if (!cluster.consumer.process?.connection) throw createFailure(machine, "no connection to ZooKeeper");
  },
  "app pause": ({ cluster }) => (cluster.consumer.areWritersPaused = true),
  "app resume": ({ cluster }) => (cluster.consumer.areWritersPaused = false),
} satisfies Record<string, Script>;

/** Scripts that change a host. The key is a piece of text that no other script has. */
const CHANGES: Readonly<Record<string, Script>> = {
  // server/disable.ts
  "mv -fT myid"({ disk }, dataDir, dataLogDir) {
    disk.move(`${dataDir}/myid`, `${dataDir}/${RENAMED_MYID}`);
    for (const notice of [NO_LOG, `${NO_LOG_DIR}/README`])
      disk.write(`${dataLogDir}/version-2/${notice}`, "This ZooKeeper was stopped");
  },
  "ln -sfT"({ disk }, dataDir, dataLogDir, _kind, linkTo = "") {
    const [myid, renamed] = [`${dataDir}/myid`, `${dataDir}/${RENAMED_MYID}`];
    if (linkTo) disk.link(`${dataLogDir}/version-2/${NO_LOG}`, linkTo);
    else disk.remove(`${dataLogDir}/version-2/${NO_LOG}`);
    disk.remove(`${dataLogDir}/version-2/${NO_LOG_DIR}`);
    if (disk.exists(myid)) disk.remove(renamed);
    else disk.move(renamed, myid);
  },
  "printf 'ZKLG": ({ disk }, mark) => disk.write(mark, EMPTY_LOG),
  '[ ! -L "$2" ] || { remove_path'({ disk }, mark, link) {
    if (disk.stat(link)?.linkTo) disk.remove(link);
    disk.remove(mark);
  },

  // zookeeper/snapshot/
  'else mv -T version-2 "$backup"'({ disk }, dataDir, dataLogDir, backup) {
    for (const folder of [dataDir, dataLogDir]) {
      disk.makeDirectory(`${folder}/version-2`);
      if (disk.exists(`${folder}/${backup}`)) retire(disk, folder, dataLogDir, backup);
      else disk.move(`${folder}/version-2`, `${folder}/${backup}`);
      disk.makeDirectory(`${folder}/version-2`);
    }
  },
  'mv -T "$backup" version-2'({ disk }, dataDir, dataLogDir, backup) {
    for (const folder of [dataDir, dataLogDir]) {
      if (!disk.exists(`${folder}/${backup}`)) continue;
      retire(disk, folder, dataLogDir, backup);
      disk.move(`${folder}/${backup}`, `${folder}/version-2`);
    }
  },
  'enter_dir "$1/data/version-2" create'({ disk }, staging) {
    for (const folder of ["data", "log"]) disk.makeDirectory(`${staging}/${folder}/version-2`);
  },
  'bs=1 seek="$2"'({ disk }, ...pairs) {
    for (let index = 0; index < pairs.length; index += 2) {
      const [path, bytes] = [pairs[index]!, Number(pairs[index + 1])];
      if (bytes === -1) disk.remove(path);
      else disk.write(path, disk.read(path)!.subarray(0, bytes));
    }
  },
  'ZooKeeperServerMain "$1/fold.cfg"'({ disk, machine }, staging) {
    if (!disk.exists(staging)) throw createFailure(machine, `${staging}: No such file or directory`);
    const { tree } = loadData(disk, { dataDir: `${staging}/data`, dataLogDir: `${staging}/log` });
    writeSnapshot(disk, `${staging}/data`, tree);
  },
};

/** Scripts that only read, with keys as in {@link CHANGES}. */
const QUERIES: Readonly<Record<string, Script>> = {
  // server/disable.ts
  "! is_disabled || echo yes"({ disk }, dataDir, dataLogDir) {
    const entries = FENCE_NAMES.map((name) => disk.stat(`${dataLogDir}/version-2/${name}`));
    const isRenamed = disk.exists(`${dataDir}/${RENAMED_MYID}`) && !disk.exists(`${dataDir}/myid`);
    return (entries.some((entry) => entry && !entry.linkTo) || isRenamed) && "yes";
  },
  '[ ! -L "$1" ] || echo yes': ({ disk }, path) => disk.stat(path)?.linkTo && "yes",

  // zookeeper/snapshot/
  "|| echo backup": ({ disk }, dataDir, dataLogDir, backup) =>
    [dataDir, dataLogDir].some((folder) => disk.exists(`${folder}/${backup}`)) && "backup",
  "echo empty"({ disk }, dataDir, dataLogDir, backup) {
    for (const folder of [dataDir, dataLogDir]) {
      if (!disk.exists(`${folder}/${backup}`)) return `no ${folder}/${backup}`;
      if (disk.list(`${folder}/version-2`).some((name) => !FENCE_NAMES.includes(name)))
        return `files in ${folder}/version-2`;
    }
    return "empty";
  },
  'find "$1/data/version-2" -type f': ({ disk }, staging) => disk.list(`${staging}/data/version-2`),
  'if [ -s "$1/fold.pid" ]': () => undefined,
  'chown -hR "$2:" .': () => undefined,
  'until grep -q "Snapshot taken in"': () => "compacted",
  '-name "[!.]*.*"'({ disk }, ...folders) {
    const files = folders.flatMap((folder) => listFiles(disk, folder));
    return String(files.filter((line) => line.includes(".") && !line.endsWith(NO_LOG)).length);
  },
  'grep -h "$2" "$1" | tail -n 1': ({ disk }, path, pattern) =>
    String(disk.read(path) ?? "")
      .split("\n")
      .findLast((line) => new RegExp(pattern).test(line)),
};

/** Programs that the product runs without a shell, by their first words. */
const PROGRAMS: Readonly<Record<string, Script>> = {
  true: () => undefined,
  "test -e"({ disk, machine }, path) {
    if (!disk.exists(path)) throw createFailure(machine, "");
  },
  "rm -f --": ({ disk }, ...paths) => paths.forEach((path) => disk.remove(path)),
  "stat -c %s"({ disk, machine }, path) {
    if (!disk.exists(path)) throw createFailure(machine, `${path}: No such file or directory`);
    return String(disk.read(path)?.length);
  },
  "stat -L -c %u:%g": () => "1000:1000",
};

export interface Model {
  readonly changesHost: boolean;
  /** @returns standard output. @throws CommandFailed */
  run(cluster: Cluster, machine: Machine, args: readonly string[]): string;
}

const modelsByText = new Map<string, Model>();

/** @throws NotModelled unless exactly one entry matches */
export function findScript(text: string): Model {
  const model = modelsByText.get(text) ?? matchScript(text);
  modelsByText.set(text, model);
  return model;
}

/** @throws NotModelled */
export function findProgram(argv: readonly string[]): { readonly model: Model; readonly args: string[] } {
  // runuser -u USER -- sh -c SCRIPT sh ARGUMENTS
  if (argv[0] === "runuser") return { model: findScript(argv[6]!), args: argv.slice(8) };
  for (let length = 1; length <= argv.length; length++) {
    const script = PROGRAMS[argv.slice(0, length).join(" ")];
    if (script) return { model: toModel(script, argv[0] === "rm"), args: argv.slice(length) };
  }
  throw new NotModelled(`the program ${JSON.stringify(argv)}.`, "PROGRAMS in scripts.ts");
}

function matchScript(text: string): Model {
  if (text === "true") return toModel(() => undefined, false);
  const command = (CONSUMER_COMMANDS as Record<string, Script>)[text];
  if (command) return toModel(command, true);
  const keys = [...Object.keys(CHANGES), ...Object.keys(QUERIES)].filter((key) => text.includes(key));
  const [key] = keys;
  if (key !== undefined && keys.length === 1) return toModel(CHANGES[key] ?? QUERIES[key]!, key in CHANGES);
  const ending = text.trim().split("\n").slice(-20).join("\n");
  const problem =
    keys.length === 0
      ? "No entry matches it"
      : `Several entries match it (${keys.join(" | ")}), so change their keys`;
  throw new NotModelled(
    `the script that ends like this:\n\n${ending}\n\n${problem}. An entry has the form\n` +
      `  'text that only this script has': ({ server, disk }, firstArgument) => "what it prints",`,
    "CHANGES in scripts.ts if it changes the host, or else to QUERIES",
  );
}

function toModel(script: Script, changesHost: boolean): Model {
  return {
    changesHost,
    run(cluster, machine, args) {
      const output = script(
        { cluster, machine, server: machine as ServerMachine, disk: machine.disk },
        ...args,
      );
      const lines = [output].flat(3).filter((line) => typeof line === "string" && line !== "");
      return lines.map((line) => `${line}\n`).join("");
    },
  };
}

function createFailure({ name }: Machine, output: string): CommandFailed {
  return new CommandFailed(name, "a script", { code: 1, output });
}

/** Takes `version-2` away, and keeps it under a new name only if there are logs. */
function retire(disk: Disk, folder: string, dataLogDir: string, backup: string): void {
  let number = 1;
  while (disk.exists(`${dataLogDir}/${backup}.${number}`)) number++;
  const kept = `${folder}/${backup}.${number}`;
  const hasLogs = disk
    .list(`${dataLogDir}/version-2`)
    .some((name) => name.startsWith("log.") && !FENCE_NAMES.includes(name));
  if (hasLogs && !disk.exists(kept)) disk.move(`${folder}/version-2`, kept);
  disk.remove(`${folder}/version-2`);
}

/** `SIZE NAME` of each regular file in `version-2`. */
function listFiles(disk: Disk, folder: string): string[] {
  return disk.list(`${folder}/version-2`).flatMap((name) => {
    const content = disk.stat(posix.join(folder, "version-2", name))?.content;
    return content ? `${content.length} ${name}` : [];
  });
}
