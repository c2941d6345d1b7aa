/**
 * What each of the product's shell scripts does to a fake host, and what it prints. Whether the scripts really do that
 * is for the contract tests and the lab to show.
 *
 * An entry mirrors its script statement by statement, and must not be more forgiving.
 */
import { CommandFailed } from "../../../core/engine/errors";
import { startConsumer, stopConsumer } from "./clients";
import type { Cluster, Machine, ServerMachine } from "./cluster";
import type { Disk } from "./disk";
import { NotModelled } from "./not-modelled";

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
const CHANGES: Readonly<Record<string, Script>> = {};

/** Scripts that only read, with keys as in {@link CHANGES}. */
const QUERIES: Readonly<Record<string, Script>> = {};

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
