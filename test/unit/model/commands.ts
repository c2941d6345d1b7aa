/** What the user's commands, and the programs that run without a shell, do to a fake host. */
import { CommandFailed } from "../../../core/engine/errors";
import { startConsumer, stopConsumer } from "./clients";
import type { Machine } from "./cluster";
import { NotModelled } from "./not-modelled";
import { isReplica, reloadReplica, RESTART_COMMAND, restartReplica } from "./replicas";
import type { ScriptContext } from "./script-models";

export interface CommandModel {
  readonly changesHost: boolean;
  /** @returns standard output. @throws CommandFailed */
  run(context: ScriptContext): string;
}

/**
 * Models of the commands that the user configures for the consumer, keyed by the full command line. None prints
 * anything.
 */
const CONSUMER_COMMANDS: Readonly<Record<string, (context: ScriptContext) => unknown>> = {
  "app restart": ({ cluster }) => startConsumer(cluster),
  "app stop": ({ cluster }) => stopConsumer(cluster),
  "app health"({ cluster, machine }) {
    if (!cluster.consumer.process?.connection)
      throw createCommandFailedError(machine, "no connection to ZooKeeper");
  },
  [RESTART_COMMAND]: ({ cluster, machine }) => isReplica(machine) && restartReplica(cluster, machine),
  "replica reload": ({ cluster, machine }) => isReplica(machine) && reloadReplica(cluster, machine),
  "replica stop": ({ cluster, machine }) => isReplica(machine) && stopConsumer(cluster, machine),
  "replica health": () => undefined,
  "replicas pause": ({ cluster }) => cluster.replicas.forEach((replica) => (replica.areWritersPaused = true)),
  "replicas resume": ({ cluster }) =>
    cluster.replicas.forEach((replica) => (replica.areWritersPaused = false)),
  false({ machine }) {
    throw createCommandFailedError(machine, "");
  },
  "app pause": ({ cluster }) => (cluster.consumer.areWritersPaused = true),
  "app resume": ({ cluster }) => (cluster.consumer.areWritersPaused = false),
};

/**
 * Models of programs, keyed by the first words of the command line. A model receives the remaining arguments and
 * returns its output line, if any.
 */
const PROGRAMS: Readonly<Record<string, (context: ScriptContext, ...args: string[]) => string | void>> = {
  true: () => undefined,
  "test -e"({ disk, machine }, path) {
    if (!disk.exists(path)) throw createCommandFailedError(machine, "");
  },
  "test -x"({ disk, machine }, path) {
    if (!disk.exists(path)) throw createCommandFailedError(machine, "");
  },
  // The content of a fake archive is its own checksum.
  sha512sum({ disk, machine }, path) {
    if (!disk.exists(path)) throw createCommandFailedError(machine, `${path}: No such file or directory`);
    return String(disk.read(path));
  },
  "rm -f --": ({ disk }, ...paths) => paths.forEach((path) => disk.remove(path)),
  "rm -rf --": ({ disk }, ...paths) => paths.forEach((path) => disk.remove(path)),
  "stat -c %s"({ disk, machine }, path) {
    if (!disk.exists(path)) throw createCommandFailedError(machine, `${path}: No such file or directory`);
    return String(disk.read(path)?.length);
  },
  // The model's link takes no time, so the probes of its speed need no data.
  "head -c": () => undefined,
  "wc -c": () => undefined,
  "date +%s": () => String(Math.floor(Date.now() / 1000)),
  "stat -L -c %u:%g": () => "1000:1000",
};

/** @throws NotModelled */
export function getUserCommandModel(command: string): CommandModel {
  const model = CONSUMER_COMMANDS[command];
  if (!model) throw new NotModelled(`the user's command "${command}".`, "CONSUMER_COMMANDS in commands.ts");
  return {
    changesHost: true,
    run(context) {
      model(context);
      return "";
    },
  };
}

/** @throws NotModelled */
export function getProgramModel(argv: readonly string[]): CommandModel {
  for (let length = 1; length <= argv.length; length++) {
    const model = PROGRAMS[argv.slice(0, length).join(" ")];
    if (!model) continue;
    return {
      changesHost: argv[0] === "rm",
      run(context) {
        const line = model(context, ...argv.slice(length));
        return line ? `${line}\n` : "";
      },
    };
  }
  throw new NotModelled(`the program ${JSON.stringify(argv)}.`, "PROGRAMS in commands.ts");
}

function createCommandFailedError({ name }: Machine, output: string): CommandFailed {
  return new CommandFailed(name, "a command", { code: 1, output });
}
