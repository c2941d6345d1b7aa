/**
 * The stand-in's interactive shell. It reads one command per line from standard input, and answers them one after the
 * other. At the end, its exit code is 0, even if commands failed.
 *
 * Two quirks of the real shell are reproduced, because programs that parse its output must cope with them: every run of 2.6
 * prints two warnings on each stream, and an unknown command aborts (134) in the middle of the help text.
 */
import { createInterface } from "node:readline";
import { GIT_COMMIT, getStandInVersion } from "../server/config";
import { formatLogPrefix } from "../server/log";
import { splitCommandLine } from "./arguments";
import { type Outcome, type ShellContext, writeStderr, writeStdout } from "./context";
import { runGetCommand, runTimeoutCommand } from "./data-commands";
import {
  runAppCommand,
  runClusterInfoCommand,
  runDddDiagnoseCommand,
  runGetAppEnvsCommand,
  runGetMetaLevelCommand,
  runLsCommand,
  runNodesCommand,
  runRemoteCommand,
} from "./read-commands";
import { runRecoverCommand } from "./recover-command";
import {
  runAddBackupPolicyCommand,
  runAddDupCommand,
  runCreateCommand,
  runDelAppEnvsCommand,
  runDropCommand,
  runRenameCommand,
  runSetAppEnvsCommand,
  runSetMetaLevelCommand,
  runUseCommand,
} from "./write-commands";

interface Command {
  readonly usage: readonly string[];
  readonly run: (context: ShellContext, words: readonly string[]) => Promise<Outcome>;
}

const COMMANDS: Readonly<Record<string, Command>> = {
  help: { usage: [""], run: async () => (writeStdout(formatHelp()), "done") },
  version: {
    usage: [""],
    run: async (context) => (
      writeStdout(`Pegasus Shell ${getStandInVersion(context.release)} (${GIT_COMMIT}) stand-in\n`),
      "done"
    ),
  },
  cluster_info: {
    usage: ["[-r|--resolve_ip] [-o|--output file_name] [-j|--json]"],
    run: runClusterInfoCommand,
  },
  app: {
    usage: ["<app_name> [-d|--detailed] [-r|--resolve_ip] [-o|--output file_name]", "[-j|--json]"],
    run: runAppCommand,
  },
  ls: { usage: ["[-a|--all] [-d|--detailed] [-j|--json] [-o|--output file_name]"], run: runLsCommand },
  nodes: {
    usage: [
      "[-d|--detailed] [-j|--json] [-r|--resolve_ip] [-u|--resource_usage]",
      "[-o|--output file_name] [-s|--status all|alive|unalive] [-q|--qps]",
      "[-i|--sample_interval_ms num]",
    ],
    run: runNodesCommand,
  },
  create: {
    usage: ["<app_name> [-p|--partition_count num] [-r|--replica_count num]"],
    run: runCreateCommand,
  },
  drop: { usage: ["<app_name> [-r|--reserve_seconds num]"], run: runDropCommand },
  rename: { usage: ["<old_app_name> <new_app_name>"], run: runRenameCommand },
  use: { usage: ["[app_name]"], run: runUseCommand },
  timeout: { usage: ["[time_in_ms]"], run: runTimeoutCommand },
  get: { usage: ["<hash_key> <sort_key>"], run: runGetCommand },
  get_app_envs: { usage: ["[-j|--json]"], run: runGetAppEnvsCommand },
  del_app_envs: { usage: ["<key> [key...]"], run: runDelAppEnvsCommand },
  set_app_envs: { usage: ["<key> <value> [key value...]"], run: runSetAppEnvsCommand },
  set_meta_level: { usage: ["<stopped|blind|freezed|steady|lively>"], run: runSetMetaLevelCommand },
  get_meta_level: { usage: [""], run: runGetMetaLevelCommand },
  server_info: {
    usage: ["[-t all|meta-server|replica-server] [-r|--resolve_ip]"],
    run: (context, words) => runRemoteCommand(context, [...words, "server-info"]),
  },
  remote_command: { usage: ["[-l ip:port,ip:port...] <command> [arguments...]"], run: runRemoteCommand },
  recover: {
    usage: [
      "[-f|--node_list_file file_name] [-s|--node_list_str str]",
      "[-w|--wait_seconds num] [-b|--skip_bad_nodes]",
      "[-l|--skip_lost_partitions] [-o|--output file_name]",
    ],
    run: runRecoverCommand,
  },
  ddd_diagnose: {
    usage: ["[-g|--gpid appid|appid.pidx] [-d|--diagnose] [-o|--output file_name]"],
    run: runDddDiagnoseCommand,
  },
  add_dup: { usage: ["<app_name> <remote_cluster_name>"], run: runAddDupCommand },
  add_backup_policy: {
    usage: ["<-p|--policy_name str> <-b|--backup_provider_type str>"],
    run: runAddBackupPolicyCommand,
  },
};

export async function runShell(context: ShellContext, input: NodeJS.ReadableStream): Promise<void> {
  const warnings = context.release === "2.6" ? formatStartupWarnings() : "";
  writeStderr(warnings);
  writeStdout(warnings);
  writeStdout(`Pegasus Shell ${getStandInVersion(context.release)}\n`);
  writeStdout('Type "help" for more information.\nType "Ctrl-D" or "Ctrl-C" to exit the shell.\n\n');
  if (context.release === "2.6") writeStdout("log_dir is not set, use './pegasus_shell.data/log' instead\n");
  writeStdout("The config file is: config.ini\n");
  if (context.release === "2.3") abortOnHostName(context.metas);
  writeStdout(
    `The cluster name is: ${context.clusterName}\nThe cluster meta list is: ${context.metas.join(",")}\n`,
  );
  for await (const line of createInterface({ input })) {
    const [name, ...words] = splitCommandLine(line);
    if (name === undefined) continue;
    if (name === "exit" || name === "quit") break;
    const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined;
    if (command === undefined) abortOnUnknownCommand(name);
    else if ((await command.run(context, words)) === "usage")
      writeStdout(`USAGE: ${formatUsage(name, command)}`);
  }
  writeStdout("dsn exit with code 0\n");
}

/** Before 2.4, `replica_helper::load_meta_servers` asserts that each meta server is given by its address. */
function abortOnHostName(metas: readonly string[]): void {
  const named = metas.find((meta) => !/^(localhost|[\d.]+):\d+$/.test(meta));
  if (named === undefined) return;
  writeStderr(
    `${formatLogPrefix("F")} : load_meta_servers(): invalid address '${named}' specified in config\n`,
  );
  process.exit(134);
}

function abortOnUnknownCommand(name: string): never {
  writeStdout(`ERROR: invalid subcommand '${name}'\n${formatHelp()}`);
  writeStderr("terminate called after throwing an instance of 'std::logic_error'\n");
  writeStderr("  what():  basic_string: construction from null is not valid\n");
  process.exit(134);
}

function formatHelp(): string {
  return `Usage:\n${Object.entries(COMMANDS)
    .map(([name, command]) => formatUsage(name, command))
    .join("")}`;
}

/** Pads the command's name to 27 columns and aligns continuation lines with the first line. */
function formatUsage(name: string, { usage }: Command): string {
  return usage.map((line, index) => `\t${(index === 0 ? name : "").padEnd(27)}${line}\n`).join("");
}

function formatStartupWarnings(): string {
  const calls = ["RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX", "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX_ACK"];
  return calls
    .map(
      (call) =>
        `${formatLogPrefix("W")} : overwrite default thread pool for task ${call} from THREAD_POOL_META_SERVER to THREAD_POOL_DEFAULT\n`,
    )
    .join("");
}
