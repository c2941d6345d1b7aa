/**
 * Commands that change something: `set_meta_level`, `create`, `drop`, `rename`, `use`, `set_app_envs`, `del_app_envs`,
 * `add_dup`, `add_backup_policy`. The output of `drop`, `set_app_envs` and `del_app_envs` follows Pegasus's source
 * (table_management.cpp), because we have not recorded a real server's answers to them.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { ErrorCode } from "../server/protocol";
import { listPartitionMembers } from "../server/records";
import { parseOptionSpecs, parseOptions } from "./arguments";
import {
  type Outcome,
  type ShellContext,
  callMeta,
  writeStderr,
  reportNoAppInUse,
  writeStdout,
  printRedError,
} from "./context";

const LEVELS = ["stopped", "blind", "freezed", "steady", "lively"];

export async function runSetMetaLevelCommand(
  context: ShellContext,
  words: readonly string[],
): Promise<Outcome> {
  const [level] = words;
  if (level === undefined) return "usage";
  if (!LEVELS.includes(level)) {
    printRedError(`parse ${level} as meta function level failed`);
    return "usage";
  }
  const reply = await callMeta(context, "control-meta", { level });
  if (reply.err === "ERR_OK") writeStdout(`control meta level ok, the old level is fl_${reply.oldLevel}\n`);
  else writeStdout(`control meta level got error ${reply.err}\n`);
  return "done";
}

export async function runCreateCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const options = parseOptions(
    "create",
    words,
    parseOptionSpecs("p:partition_count= r:replica_count= f:fail_if_exist e:envs="),
  );
  const name = options.ok ? options.rest[0] : undefined;
  if (!options.ok || name === undefined) return "usage";
  const partitions = Number(options.values.get("partition_count") ?? "4");
  const replicas = Number(options.values.get("replica_count") ?? "3");
  const pairs = (options.values.get("envs") ?? "").split(",").filter((pair) => pair.includes("="));
  const envs = Object.fromEntries(pairs.map((pair) => pair.split("=", 2)));
  const reply = await callMeta(context, "create-app", { name, partitions, replicas, envs });
  if (reply.err !== "ERR_OK") {
    writeStderr(`${reply.err}: create app ${name} failed: [create] received server error\n`);
    writeStdout(`create app "${name}" failed, error = ${reply.err}\n`);
    return "done";
  }
  writeStdout(`create app ${name} succeed, waiting for app ready\n`);
  const failure = await waitUntilTableReady(context, name, partitions, replicas);
  if (failure === undefined) writeStdout(`create app "${name}" succeed\n`);
  else writeStdout(`create app "${name}" failed, error = ${failure}\n`);
  return "done";
}

export async function runDropCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const options = parseOptions("drop", words, parseOptionSpecs("r:reserve_seconds="));
  const name = options.ok ? options.rest[0] : undefined;
  if (!options.ok || name === undefined) return "usage";
  const reserveSeconds = Number(options.values.get("reserve_seconds") ?? "0");
  writeStdout(`reserve_seconds = ${reserveSeconds}\n`);
  const reply = await callMeta(context, "drop-app", { name, reserveSeconds });
  if (reply.err === "ERR_OK") writeStdout(`drop app ${name} succeed\n`);
  else writeStdout(`drop app ${name} failed, error=${reply.err}\n`);
  return "done";
}

/** Selects the current table. The name is not validated, so only later commands notice if there is no such table. */
export async function runUseCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const [name] = words;
  if (name !== undefined) context.currentApp = name;
  if (context.currentApp === undefined) {
    writeStderr("Current app not specified.\n");
    return "usage";
  }
  writeStderr(name === undefined ? `Current app: ${context.currentApp}\n` : "OK\n");
  return "done";
}

export async function runSetAppEnvsCommand(
  context: ShellContext,
  words: readonly string[],
): Promise<Outcome> {
  if (context.currentApp === undefined) return reportNoAppInUse();
  if (words.length < 2) return "usage";
  const envs = Object.fromEntries(
    Array.from({ length: words.length / 2 }, (_, index) => [words[2 * index], words[2 * index + 1]] as const),
  );
  const reply = await callMeta(context, "set-envs", { name: context.currentApp, envs });
  if (reply.err === "ERR_OK") writeStdout("set app envs succeed\n");
  else writeStderr(`set app envs failed with error ${reply.err} [hint:""]!\n`);
  return "done";
}

export async function runDelAppEnvsCommand(
  context: ShellContext,
  words: readonly string[],
): Promise<Outcome> {
  if (context.currentApp === undefined) return reportNoAppInUse();
  if (words.length === 0) return "usage";
  const reply = await callMeta(context, "set-envs", { name: context.currentApp, envs: {}, deleted: words });
  if (reply.err !== "ERR_OK") writeStderr(`del app env failed with err = ${reply.err}\n`);
  else {
    const rule = "=".repeat(29);
    writeStdout(
      `del app envs succeed\n${rule}\ndeleted keys:\n${words.map((key) => `    ${key}\n`).join("")}${rule}\n`,
    );
  }
  return "done";
}

export async function runRenameCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const [name, newName] = words;
  if (name === undefined || newName === undefined) return "usage";
  const reply = await callMeta(context, "rename-app", { name, newName });
  if (reply.err === "ERR_OK") writeStdout(`rename app ok, new name is ${newName}\n`);
  else writeStderr(`rename app ${name} failed, error = ${reply.err}\n`);
  return "done";
}

/** Creates a duplication node in ZooKeeper, which a recovery does not bring back. Nothing is duplicated. */
export async function runAddDupCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const [name, remote] = words;
  if (name === undefined || remote === undefined) return "usage";
  const data = JSON.stringify({
    remote,
    status: "DS_PREPARE",
    create_timestamp_ms: Date.now(),
    fail_mode: "FAIL_SLOW",
  });
  const reply = await callMeta(context, "add-node-data", { kind: "duplication", name, data });
  if (reply.err === "ERR_OK")
    writeStdout(`adding duplication succeed [app: ${name}, remote: ${remote}, dupid: ${reply.id}]\n`);
  else writeStderr(`adding duplication failed, error = ${reply.err}\n`);
  return "done";
}

/** Creates a policy node below `backup`, which a recovery does not bring back. Nothing is backed up. */
export async function runAddBackupPolicyCommand(
  context: ShellContext,
  words: readonly string[],
): Promise<Outcome> {
  const specs = parseOptionSpecs(
    "p:policy_name= b:backup_provider_type= a:app_ids= i:backup_interval_seconds= s:start_time= c:backup_history_cnt=",
  );
  const options = parseOptions("add_backup_policy", words, specs);
  const name = options.ok ? options.values.get("policy_name") : undefined;
  if (!options.ok || name === undefined) return "usage";
  const data = JSON.stringify(Object.fromEntries(options.values));
  const reply = await callMeta(context, "add-node-data", { kind: "backup", name, data });
  if (reply.err === "ERR_OK") writeStdout(`add backup policy succeed, policy_name = ${name}\n`);
  else writeStderr(`add backup policy failed, error = ${reply.err}\n`);
  return "done";
}

/** Like the real shell, polls until each partition has all of its replicas, or until no meta answers. */
async function waitUntilTableReady(
  context: ShellContext,
  name: string,
  partitions: number,
  replicas: number,
): Promise<ErrorCode | undefined> {
  for (;;) {
    const reply = await callMeta(context, "view", { task: "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX" });
    if (reply.err !== "ERR_OK") return reply.err;
    const table = reply.view?.apps.find((candidate) => candidate.app_name === name);
    const ready = (table?.partitions ?? []).filter(
      (partition) => listPartitionMembers(partition).length >= replicas,
    ).length;
    if (ready === partitions) {
      writeStdout(`${name} is ready now: (${ready}/${partitions})\n`);
      return undefined;
    }
    writeStdout(`${name} not ready yet, still waiting... (${ready}/${partitions})\n`);
    await pause(500);
  }
}
