/**
 * Commands that only read: `cluster_info`, `nodes`, `ls`, `app`, `get_app_envs`, `get_meta_level`, `ddd_diagnose`,
 * `server_info`.
 */
import { buildAppDetailTables, buildAppListTables } from "../answers/apps";
import { buildClusterInfoTable, buildNodeTables } from "../answers/cluster";
import type { Table } from "../answers/tables";
import { GIT_COMMIT } from "../server/config";
import { resolveServerList } from "../server/process";
import { type ClusterView, callServer } from "../server/protocol";
import type { PartitionRecord } from "../server/records";
import { parseOptionSpecs, parseOptions } from "./arguments";
import {
  type Outcome,
  type ShellContext,
  callMeta,
  writeStderr,
  reportNoAppInUse,
  writeStdout,
  printTables,
  fetchClusterView,
} from "./context";
import { isValidNode } from "./recover-command";

export async function runClusterInfoCommand(
  context: ShellContext,
  words: readonly string[],
): Promise<Outcome> {
  const options = parseOptions("cluster_info", words, parseOptionSpecs("r:resolve_ip o:output= j:json"));
  if (!options.ok) return reportUsageError(options.problem);
  const found = await fetchClusterView(
    context,
    "RPC_CM_CLUSTER_INFO",
    (code) => `get cluster info failed, error=${code}`,
  );
  if (found === undefined) return "done";
  const table = buildClusterInfoTable(found, context.clusterName);
  printTables([table], {
    json: options.flags.has("json"),
    output: options.values.get("output"),
    single: true,
  });
  return "done";
}

export async function runGetAppEnvsCommand(
  context: ShellContext,
  words: readonly string[],
): Promise<Outcome> {
  const options = parseOptions("get_app_envs", words, parseOptionSpecs("j:json"));
  if (!options.ok) return reportUsageError(options.problem);
  if (context.currentApp === undefined) return reportNoAppInUse();
  const formatFailure = (code: string) => `get app env failed with err = ${code}`;
  const found = await fetchClusterView(context, "RPC_CM_LIST_APPS", formatFailure, writeStderr);
  if (found === undefined) return "done";
  const app = found.apps.find(
    ({ app_name, status }) => app_name === context.currentApp && status === "AVAILABLE",
  );
  if (app === undefined) {
    writeStderr(`${formatFailure("ERR_OBJECT_NOT_FOUND")}\n`);
    return "done";
  }
  const pairs = Object.entries(app.envs).sort(([a], [b]) => (a < b ? -1 : 1));
  printTables(pairs.length > 0 ? [{ name: "app_envs", pairs }] : [], {
    json: options.flags.has("json"),
    single: true,
  });
  return "done";
}

/** `-u`, `-q` and `-i` are accepted and have no effect, because the stand-in has no resource usage to show. */
const NODES_OPTIONS =
  "d:detailed j:json r:resolve_ip o:output= s:status= u:resource_usage q:qps i:sample_interval_ms=";

export async function runNodesCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const options = parseOptions("nodes", words, parseOptionSpecs(NODES_OPTIONS));
  if (!options.ok) return reportUsageError(options.problem);
  const status = options.values.get("status") ?? "all";
  if (status !== "all" && status !== "alive" && status !== "unalive") return "usage";
  const found = await fetchClusterView(
    context,
    "RPC_CM_LIST_NODES",
    (code) => `list nodes failed, error=${code}`,
  );
  if (found === undefined) return "done";
  const output = options.values.get("output");
  const parameters = [
    ...(options.values.has("status") ? [["status", status] as const] : []),
    ...(output === undefined ? [] : [["out_file", output] as const]),
  ];
  const tables: Table[] = [
    ...(parameters.length > 0 ? [{ name: "parameters", pairs: parameters }] : []),
    ...buildNodeTables(found, options.flags.has("detailed"), status),
  ];
  printTables(tables, { json: options.flags.has("json"), output });
  return "done";
}

export async function runLsCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const options = parseOptions("ls", words, parseOptionSpecs("a:all d:detailed j:json o:output= s:status="));
  if (!options.ok) return reportUsageError(options.problem);
  const found = await fetchClusterView(context, "RPC_CM_LIST_APPS", (code) => {
    const detail =
      code === "ERR_NETWORK_FAILURE" ? `: request meta failed: task=RPC_CM_LIST_APPS, error=${code}` : "";
    return `list apps failed, error=${code}${detail}`;
  });
  if (found === undefined) return "done";
  const { flags } = options;
  const tables = buildAppListTables(found, "shell", {
    all: flags.has("all"),
    detailed: flags.has("detailed"),
  });
  printTables(tables, { json: flags.has("json"), output: options.values.get("output") });
  return "done";
}

export async function runAppCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const options = parseOptions("app", words, parseOptionSpecs("d:detailed r:resolve_ip j:json o:output="));
  if (!options.ok) return reportUsageError(options.problem);
  const [name] = options.rest;
  if (name === undefined) return "usage";
  const formatFailed = (code: string) => `query app ${name} failed, error=${code}`;
  const found = await fetchClusterView(context, "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX", formatFailed);
  if (found === undefined) return "done";
  const table = found.apps.find(
    (candidate) => candidate.app_name === name && candidate.status === "AVAILABLE",
  );
  if (table === undefined) {
    writeStdout(`${formatFailed("ERR_OBJECT_NOT_FOUND")}\n`);
    return "done";
  }
  const detailed = options.flags.has("detailed");
  const parameters: Table = {
    name: "parameters",
    pairs: [
      ["app_name", name],
      ["detailed", String(detailed)],
    ],
  };
  const tables = [parameters, ...buildAppDetailTables(table, "shell", detailed)];
  printTables(tables, { json: options.flags.has("json"), output: options.values.get("output") });
  return "done";
}

export async function runGetMetaLevelCommand(context: ShellContext): Promise<Outcome> {
  const found = await fetchClusterView(
    context,
    "RPC_CM_CONTROL_META",
    (code) => `get meta level got error ${code}`,
  );
  if (found !== undefined) writeStdout(`current meta level is fl_${found.levelSet}\n`);
  return "done";
}

/** Lists partitions that have no primary, and for which the meta cannot choose one by itself. */
export async function runDddDiagnoseCommand(
  context: ShellContext,
  words: readonly string[],
): Promise<Outcome> {
  const options = parseOptions(
    "ddd_diagnose",
    words,
    parseOptionSpecs("g:gpid= d:diagnose a:auto_diagnose s:skip_prompt o:output="),
  );
  if (!options.ok) return reportUsageError(options.problem);
  const found = await fetchClusterView(
    context,
    "RPC_CM_DDD_DIAGNOSE",
    (code) => `ERROR: DDD diagnose failed with err = ${code}`,
    writeStderr,
  );
  if (found === undefined) return "done";
  const alive = new Set(found.nodes.filter((node) => node.alive).map(({ name }) => name));
  const available = found.apps
    .filter((table) => table.status === "AVAILABLE")
    .flatMap((table) => table.partitions);
  const ddd = available.filter(({ ballot, primary, secondaries, last_drops: drops }) => {
    const mayBeCured =
      secondaries.some(({ name }) => alive.has(name)) || drops.slice(-2).every(({ name }) => alive.has(name));
    return ballot > 0 && primary === undefined && !mayBeCured;
  });
  writeStdout(`Total ${ddd.length} ddd partitions:\n\n`);
  ddd.forEach((partition, index) => writeStdout(formatDddPartition(partition, index, alive, ddd.length)));
  writeStdout("Diagnose ddd done.\n");
  return "done";
}

/** Knows `server-info`, and `replica.query-compact` for a partition that does not exist. */
export async function runRemoteCommand(context: ShellContext, words: readonly string[]): Promise<Outcome> {
  const options = parseOptions("remote_command", words, parseOptionSpecs("t:type= l:list= r:resolve_ip"));
  if (!options.ok) return reportUsageError(options.problem);
  const [command, gpid = ""] = options.rest;
  if (command !== "server-info" && command !== "replica.query-compact") return "usage";
  const formatNotFound = (server?: string) => `0 processed, 1 not found\n    ${gpid}@${server} : not found`;
  const listed = options.values.get("list")?.split(",");
  for (const node of listed ?? []) {
    if (await isValidNode(context, node)) continue;
    writeStderr(`parse ${node} as a ip:port node failed\n`);
    return "done";
  }
  const asked =
    listed?.map((name) => ({ name, role: "user-specified" })) ??
    (await listServers(context, options.values.get("type")));
  const answers = await Promise.all(
    asked.map(async (server) => ({ ...server, info: await callServer(server.name, "info", {}) })),
  );
  const failed = answers.filter(({ info }) => info.err !== "ERR_OK").length;
  if (context.release !== "2.6") {
    writeStderr(`COMMAND: ${options.rest.join(" ")}\n\n`);
    for (const { name, role, info } of answers) {
      const message = gpid
        ? formatNotFound(info.name)
        : `Pegasus Server ${info.version} (${GIT_COMMIT}) stand-in, Started at ${info.started}`;
      writeStderr(
        `CALL [${role}] [${name}] ${info.err === "ERR_OK" ? `succeed: ${message}` : `failed: ${info.err}`}\n`,
      );
    }
    writeStderr(`\nSucceed count: ${answers.length - failed}\nFailed count: ${failed}\n`);
    return "done";
  }
  const details = answers.map(({ name, role, info }) => [
    name,
    {
      acked: info.err === "ERR_OK",
      message: gpid
        ? formatNotFound(info.name)
        : {
            build_type: "stand-in",
            git_SHA: GIT_COMMIT,
            start_time: info.started,
            version: info.version,
          },
      role,
    },
  ]);
  const text = {
    command: `${command} ${gpid}`,
    details: Object.fromEntries(details),
    failed_count: failed,
    succeed_count: answers.length - failed,
  };
  writeStdout(`${JSON.stringify(text, null, 2)}\n`);
  return "done";
}

async function listServers(context: ShellContext, type = "all") {
  const metas = (await resolveServerList(context.metas, context.release)).map((name) => ({
    name,
    role: "meta-server",
  }));
  if (type === "meta-server") return metas;
  const { view } = await callMeta(context, "view", { task: "RPC_CM_LIST_NODES" });
  return [...metas, ...listLiveReplicaServers(view)].filter(({ role }) => type === "all" || type === role);
}

function listLiveReplicaServers(found: ClusterView | undefined): readonly { name: string; role: string }[] {
  return (found?.nodes ?? [])
    .filter((node) => node.alive)
    .map(({ name }) => ({ name, role: "replica-server" }));
}

function formatDddPartition(
  partition: PartitionRecord,
  index: number,
  alive: ReadonlySet<string>,
  total: number,
): string {
  const drops = partition.last_drops;
  const formatDropMarker = (position: number) =>
    position === drops.length - 1
      ? "  <== the latest"
      : position === drops.length - 2
        ? "  <== the secondary latest"
        : "";
  const lines = [
    `(${index + 1}) ${partition.pid}`,
    `    config: ballot(${partition.ballot}), last_committed(${partition.last_committed_decree})`,
    "    ----",
    ...drops.map(
      ({ name }, position) =>
        `    dropped[${position}]: node(${name}), drop_time(1970-01-01 00:00:00.000), alive(${alive.has(name)}), ` +
        `collected(${alive.has(name)}), ballot(-1), last_committed(-1), last_prepared(-1)${formatDropMarker(position)}`,
    ),
    "    ----",
    ...drops.map(
      ({ name }, position) => `    last_drops[${position}]: node(${name})${formatDropMarker(position)}`,
    ),
    "    ----",
    `    ddd_reason: ${drops
      .filter(({ name }) => !alive.has(name))
      .map(({ name }) => `${name} is not alive`)
      .join("; ")}`,
    "",
    `Proposed count: 0/${total}`,
    "",
  ];
  return `${lines.join("\n")}\n`;
}

function reportUsageError(text: string): Outcome {
  writeStderr(`${text}\n`);
  return "usage";
}
