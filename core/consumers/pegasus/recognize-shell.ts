/**
 * For `pulumi-zookeeper init`: asks the operator for the argument `shell`, the command that runs Pegasus's command-line
 * shell, and tries the answer on the host of a running meta server ("meta").
 */
import { ask } from "../../engine/ask";
import { Refusal } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { quoteCommandAs } from "../../host/run-as";
import { checkRootProgramsOnHost } from "../../zookeeper/discovery/root-programs";
import type { ConsumerTool } from "../driver";
import { SERVER_ADDRESS } from "./args";
import { shellFailedProblem } from "./check-cluster";
import { listClusterOption, restrictCommandToMetas } from "./cluster-option";
import { readMetaPort, readServerList } from "./config";
import { formatShellFailure } from "./read/answer";
import { CLUSTER_INFO } from "./read/cluster-info";
import { parseShellOutput } from "./read/shell";
import { observeMetaNames } from "./server-names";
import { runShell } from "./shell";

/** The running meta server on whose host the command must work. */
interface RunningMeta {
  /** Identifies the meta in a question, such as `the meta server with /etc/config.ini and port 34601`. */
  readonly description: string;
  /** The user who runs the meta, if that is known. */
  readonly owner: string | undefined;
  readonly config: Buffer;
}

export function buildShellQuestion({ description, owner, config }: RunningMeta): ConsumerTool {
  const suggestion = suggestShellCommand(owner || "USER", readServerList(config));
  return {
    key: "shell",
    question: `the command that runs Pegasus's shell on the host of ${description}. With the DIRECTORY of Pegasus's run.sh, that is: ${suggestion}`,
    tryOn: (host, command) => tryShell(host, command, config),
    toProblem: shellFailedProblem,
  };
}

/** Up to Pegasus 2.5, run.sh looks for its files in the working directory. */
function suggestShellCommand(user: string, serverList: readonly string[]): string {
  // Another user may be able to write config.ini, and the operator may copy the suggested command.
  const isSafeToSuggest = serverList.every((server) => SERVER_ADDRESS.test(server));
  const cluster = isSafeToSuggest ? serverList.join(",") : "METAS";
  const run = quoteCommandAs(user, ["./run.sh", "shell", "--cluster", cluster]);
  return `cd DIRECTORY && ${run}`;
}

/**
 * @returns the reason if the command does not work
 * @throws Refusal if root would run a file that another user can change
 */
async function tryShell(host: Host, shell: string, config: Buffer): Promise<string | undefined> {
  if (omitsSomeMeta(shell, config)) return "--cluster does not list every meta server";
  await requireSafeForRoot(host, shell);

  const localAddresses = await observeMetaNames(host, { port: readMetaPort(config), config, shell });
  const run = await ask(queryOnlyLocalMeta(host, shell, localAddresses));
  if (run.state === "unknown") return run.reason;
  const answer = parseShellOutput(run.value, CLUSTER_INFO.read);
  if (!answer.ok) return formatShellFailure(answer.failure);

  const { metaServers } = answer.value;
  const addressesInThisCluster = [...localAddresses, ...readServerList(config)];
  const isSameCluster = metaServers.some((server) => addressesInThisCluster.includes(server));
  if (isSameCluster) return undefined;
  return `it reaches another cluster, with the meta servers ${metaServers.join(", ")}`;
}

/** A command without a visible `--cluster`, such as a wrapper script, cannot be judged, and passes. */
function omitsSomeMeta(shell: string, config: Buffer): boolean {
  const listedCount = listClusterOption(shell).length;
  return listedCount > 0 && listedCount < readServerList(config).length;
}

async function requireSafeForRoot(host: Host, shell: string): Promise<void> {
  const [problem] = await checkRootProgramsOnHost(host, [{ where: "shell", run: shell }]);
  if (problem) throw new Refusal([problem]);
}

/**
 * Sends `cluster_info` to the meta on this host. Only that meta is known to run, and the shell may hang on a stopped
 * one.
 */
function queryOnlyLocalMeta(host: Host, shell: string, localAddresses: readonly string[]) {
  const shellCommand = restrictCommandToMetas(shell, { wanted: localAddresses, unwanted: [] });
  return host.exec(runShell, { shellCommand, input: CLUSTER_INFO.command }, { accept: "any" });
}
