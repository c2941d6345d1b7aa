/**
 * Finds out whether a user's start or stop command would act on the server that really runs. A command that names the
 * wrong unit or the wrong zoo.cfg would otherwise fail only in the middle of a move. Nothing is started or stopped
 * here.
 *
 * | the command calls | it fits if                                                                              |
 * | ----------------- | --------------------------------------------------------------------------------------- |
 * | `supervisorctl`   | the same command with the verb `pid` reports the server's process                       |
 * | `systemctl`       | the server's process belongs to one of the units that it names                          |
 * | `zkServer.sh`     | the script would read a zoo.cfg with the running server's `dataDir`, and can find Java  |
 *
 * `parseControlCommand` recognizes only these three programs, and any other command is accepted unchecked. It splits the
 * `words` of `sudo -n systemctl stop zk` into the `prefix` (`sudo -n`), the `program` (`systemctl`) and its `args`
 * (`stop zk`).
 *
 * Two of the tests run a part of the user's command. They are skipped if the prefix may enter a container, as
 * `docker exec` does, because the answer would then be about the container's pids and files.
 */
import { posix } from "node:path";
import type { Host } from "../../../host/contract";
import { defineScript } from "../../../host/script";
import { resolveProcessPath } from "../../../zookeeper/discovery/read-config-files";
import { parseControlCommand, runsOutsideContainer, type ControlCommand } from "./control-command";

// A script's parameter `args` becomes its positional arguments, `"$@"`.

/** Tells whether the process is outside all of the systemd units in `args`. */
export const checkUnitsScript = defineScript<{ pid: number; args: readonly string[] }>(
  __dirname,
  "scripts/check-units.sh",
).returning((output) => ({ isOutside: output.has("outside") }));

/**
 * - `missing`: the zoo.cfg that the command would read does not exist.
 * - `different`: that file has another `dataDir` than the running server's.
 * - `java`: zkServer.sh would find no Java.
 */
type ConfigMismatch = "missing" | "different" | "java";

export const compareConfigScript = defineScript<{
  /** The zoo.cfg that the command would read. */
  config: string;
  /** The same path below /proc/PID/root, where the file is if the server runs in a container. */
  configSeenByServer: string;
  /** The zoo.cfg that the server was started with, also reached through /proc/PID. */
  runningConfig: string;
  /** The directory of zkServer.sh. Without it, the script does not look for Java. */
  bin?: string;
  /** The words before zkServer.sh, such as `runuser -u zookeeper --`, through which the script looks for Java. */
  args: readonly string[];
}>(__dirname, "scripts/compare-config.sh").returning(
  (output) => output.first("mismatch") as ConfigMismatch | undefined,
);

/** Runs `args`, and returns their output unless that is the pid of the server or of one of its ancestors. */
const checkSupervisorctlScript = defineScript<{ pid: number; args: readonly string[] }>(
  __dirname,
  "scripts/check-supervisorctl.sh",
).returning((output) => output.first("answer"));

interface RunningServer {
  readonly host: Host;
  readonly pid: number;
  /** The zoo.cfg that the process was started with. */
  readonly configPath: string | undefined;
}

/** @returns a clause that says why the command would miss the server, or undefined if it fits or is not understood */
export async function explainCommandMismatch(
  server: RunningServer,
  text: string,
): Promise<string | undefined> {
  const command = parseControlCommand(text);
  if (!command) return undefined;
  if (command.program.endsWith("supervisorctl")) return explainSupervisorctlMismatch(server, command);
  if (command.program.endsWith("systemctl")) return explainSystemctlMismatch(server, command);
  // The parser accepts only one other program.
  return explainZkServerMismatch(server, command);
}

async function explainSupervisorctlMismatch(
  { host, pid }: RunningServer,
  command: ControlCommand,
): Promise<string | undefined> {
  const verbIndex = command.words.findIndex((word) => ["start", "stop", "restart"].includes(word));
  if (verbIndex === -1 || !runsOutsideContainer(command)) return undefined;
  const pidCommand = command.words.with(verbIndex, "pid");
  const wrongAnswer = await host.query(checkSupervisorctlScript, { pid, args: pidCommand });
  if (wrongAnswer === undefined) return undefined;
  return `but that supervisord reports "${wrongAnswer}" instead of pid ${pid}`;
}

async function explainSystemctlMismatch(
  { host, pid }: RunningServer,
  { args }: ControlCommand,
): Promise<string | undefined> {
  // The first word that is no option is the verb.
  const [, ...units] = args.filter((arg) => !arg.startsWith("-"));
  // The script passes a server that runs in a container without testing it.
  const { isOutside } = await host.query(checkUnitsScript, { pid, args: units });
  return isOutside ? `while pid ${pid} does not run in ${units.join(", ")}` : undefined;
}

async function explainZkServerMismatch(
  { host, pid, configPath }: RunningServer,
  command: ControlCommand,
): Promise<string | undefined> {
  const { path, isFullPathGiven } = locateZkServerConfig(command);
  if (configPath === undefined || !path.startsWith("/")) return undefined;
  const canLookForJava = runsOutsideContainer(command) && command.program.startsWith("/");
  const mismatch = await host.query(compareConfigScript, {
    config: path,
    configSeenByServer: resolveProcessPath(pid, path),
    runningConfig: resolveProcessPath(pid, configPath),
    bin: canLookForJava ? posix.dirname(command.program) : undefined,
    args: command.prefix,
  });
  switch (mismatch) {
    case undefined:
      return undefined;
    case "java":
      return "which finds no Java outside a login shell";
    case "missing":
      // Unless the command gives the file's full path, `path` is only our guess at where zkServer.sh looks.
      return isFullPathGiven ? `but ${path} does not exist` : undefined;
    case "different":
      return `which uses ${posix.normalize(path)}, while the server runs on ${configPath}`;
  }
}

/** Finds the zoo.cfg in `zkServer.sh [--config DIRECTORY] VERB [FILE]`. The defaults are `../conf` and `zoo.cfg`. */
function locateZkServerConfig({ program, args }: ControlCommand): { path: string; isFullPathGiven: boolean } {
  const hasDirectory = args[0] === "--config";
  const directory = hasDirectory ? args[1] : `${posix.dirname(program)}/../conf`;
  const [, file = "zoo.cfg"] = hasDirectory ? args.slice(2) : args;
  if (file.startsWith("/")) return { path: file, isFullPathGiven: true };
  return { path: `${directory}/${file}`, isFullPathGiven: false };
}
