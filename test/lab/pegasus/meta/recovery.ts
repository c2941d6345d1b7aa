/**
 * `recover`: rebuilds tables and partitions from what the listed replica servers hold.
 *
 * The meta queries all nodes in parallel, and writes only if all of them have answered (or may be skipped) and every
 * partition has a replica (or may be lost). Then each partition has a primary and no secondaries. Dropped tables are
 * available again. Tables have the envs with which a replica was created. Duplications and backup policies do not come
 * back.
 */
import type { Release } from "../server/config";
import { type AppView, type ErrorCode, type StoredReplica, callServer } from "../server/protocol";
import type { AppRecord, Node, PartitionRecord } from "../server/records";

export interface CollectedReplica {
  readonly node: Node;
  readonly replica: StoredReplica;
}

export interface RecoveryResult {
  readonly err: ErrorCode;
  readonly hint: string;
  readonly apps: readonly AppView[];
}

export interface RecoveryRequest {
  readonly nodes: readonly string[];
  readonly skipBadNodes: boolean;
  readonly skipLostPartitions: boolean;
}

export async function recoverFromReplicaServers(
  request: RecoveryRequest,
  resolveNode: (name: string) => Node,
  release: Release,
): Promise<RecoveryResult> {
  const answers = await Promise.all(
    request.nodes.map(async (name) => ({ name, reply: await callServer(name, "query-replicas", {}) })),
  );
  const bad = answers.filter(({ reply }) => reply.err !== "ERR_OK");
  const badHints = bad.map(({ name, reply }) => formatBadNodeHint(name, reply.err, request.skipBadNodes));
  // Imitate each release: Pegasus 2.5 and older end a bad-node hint with a newline, and 2.6 does not.
  const hints = badHints.map((hint) => (release !== "2.6" ? `${hint}\n` : hint)).join("");
  if (bad.length > 0 && !request.skipBadNodes) return { err: "ERR_TRY_AGAIN", hint: hints, apps: [] };

  const collected = answers.flatMap(({ name, reply }) =>
    (reply.replicas ?? []).map((replica) => ({ node: resolveNode(name), replica })),
  );
  abortOnConflictingRecords(collected, release);
  return rebuildApps(collected, request.skipLostPartitions, hints);
}

/** Like the real server, names no table: the assertion in `server_state::construct_apps` fails to format its message. */
function abortOnConflictingRecords(collected: readonly CollectedReplica[], release: Release): void {
  const apps = collected.map(({ replica }) => replica.app);
  const records = new Set(
    apps.map((app) =>
      JSON.stringify([app.app_id, app.app_name, app.max_replica_count, release === "2.3" && app.envs]),
    ),
  );
  if (records.size === new Set(apps.map((app) => app.app_id)).size) return;
  process.stderr.write(
    "terminate called after throwing an instance of 'fmt::v10::format_error'\n  what():  argument not found\n",
  );
  process.exit(134);
}

/** Derives the table and partition records from the collected replicas, without any I/O. */
export function rebuildApps(
  collected: readonly CollectedReplica[],
  skipLost: boolean,
  hintsBefore = "",
): RecoveryResult {
  const named = assignUniqueAppNames(collected);
  let hint = hintsBefore + named.hint;
  let lost = false;
  const apps = named.apps.map((app) => {
    const partitions = Array.from({ length: app.partition_count }, (_, index) => {
      const pid = `${app.app_id}.${index}`;
      const replicas = collected.filter(({ replica }) => replica.gpid === pid);
      if (replicas.length === 0) {
        lost = true;
        hint += skipLost
          ? `WARNING: partition(${pid}) has no replica collected, force recover the lost partition to empty\n`
          : `ERROR: partition(${pid}) has no replica collected, you can force recover it by set skip_lost_partitions option\n`;
      } else if (replicas.length < app.max_replica_count) {
        hint += `WARNING: partition(${pid}) only collects ${replicas.length}/${app.max_replica_count} of replicas, may lost data\n`;
      }
      return rebuildPartition(pid, app, replicas);
    });
    return { ...app, partitions };
  });
  return lost && !skipLost ? { err: "ERR_TRY_AGAIN", hint, apps: [] } : { err: "ERR_OK", hint, apps };
}

/**
 * Takes each table's record from the first node that reports it. Of several tables with the same name, the highest id
 * keeps the name, even if that table was dropped. The others become `{name}__{id}` (`server_state::construct_apps`).
 */
function assignUniqueAppNames(collected: readonly CollectedReplica[]): {
  apps: readonly AppRecord[];
  hint: string;
} {
  const byId = new Map([...collected].reverse().map(({ replica }) => [replica.app.app_id, replica.app]));
  const newestFirst = [...byId.values()].sort((a, b) => b.app_id - a.app_id);
  const names = new Set<string>();
  let hint = "";
  const apps = newestFirst.map((app): AppRecord => {
    const name = names.has(app.app_name) ? `${app.app_name}__${app.app_id}` : app.app_name;
    names.add(name);
    if (name !== app.app_name)
      hint += `WARNING: app(${app.app_id})'s old name(${app.app_name}) is conflict with others, rename it to (${name})\n`;
    return {
      ...app,
      app_name: name,
      status: "AVAILABLE",
      duplicating: false,
      drop_second: 0,
      expire_second: 0,
    };
  });
  return { apps: apps.reverse(), hint };
}

/**
 * The replica with the highest ballot becomes primary. If ballots are equal, the highest decree decides, then the order
 * of the list of nodes.
 */
function rebuildPartition(
  pid: string,
  app: AppRecord,
  replicas: readonly CollectedReplica[],
): PartitionRecord {
  const ranked = [...replicas].sort(
    (a, b) => b.replica.ballot - a.replica.ballot || b.replica.decree - a.replica.decree,
  );
  const [best, ...others] = ranked;
  return {
    pid,
    ballot: best?.replica.ballot ?? 0,
    max_replica_count: app.max_replica_count,
    primary: best?.node,
    secondaries: [],
    last_drops: others
      .map(({ node }) => node)
      .reverse()
      .slice(-3),
    last_committed_decree: best?.replica.decree ?? 0,
  };
}

function formatBadNodeHint(name: string, err: ErrorCode, skipped: boolean): string {
  const failed = `collect app and replica info from node(${name}) failed with err(${err})`;
  return skipped
    ? `WARNING: ${failed}, skip the bad node`
    : `ERROR: ${failed}, you can skip it by set skip_bad_nodes option`;
}
