/**
 * Checks a cluster's reported state: table health, changes to the tables, node liveness, and losses in a recovery. Each
 * check returns findings that can be shown to the user, or an empty list if it passes.
 *
 * Pure. The plan decides how to react to a finding.
 */
import type { App, TableLayout } from "./apps";
import type { ClusterInfo } from "./cluster-info";
import type { ReplicaServer } from "./nodes";
import type { RecoveryHint, RecoveryOutcome } from "./recover";

/** Lists the tables that are not fully healthy, including tables whose health was not reported. */
export function findUnhealthyTables(apps: readonly App[]): readonly string[] {
  return apps
    .filter((app) => app.status !== "DROPPED")
    .flatMap((app) => {
      const name = `table ${app.name} (${app.id})`;
      if (app.status !== "AVAILABLE") return [`${name} is ${app.status}`];
      if (app.health === undefined) return [`${name}: its health was not listed (ls -d)`];
      const { fullyHealthy, writeUnhealthy, readUnhealthy } = app.health;
      if (fullyHealthy === app.partitions) return [];
      return [
        `${name}: ${fullyHealthy} of ${app.partitions} partitions are fully healthy, ` +
          `${writeUnhealthy} cannot be written, ${readUnhealthy} cannot be read`,
      ];
    });
}

/** Whether every partition has enough replicas for a write, according to the meta. */
export function isWritable(apps: readonly App[]): boolean {
  return apps.every(({ status, health }) => status === "DROPPED" || health?.writeUnhealthy === 0);
}

/** Lists missing, new and changed tables (name, status, partitions, replicas). Ignores dropped tables. */
export function findChangedApps(
  before: readonly TableLayout[],
  after: readonly TableLayout[],
): readonly string[] {
  const indexUserTables = (apps: readonly TableLayout[]) =>
    new Map(apps.filter((app) => app.status !== "DROPPED").map((app) => [app.id, app]));
  const was = indexUserTables(before);
  const is = indexUserTables(after);
  const missing = [...was.values()]
    .filter((app) => !is.has(app.id))
    .map((app) => `table ${app.name} (${app.id}) is gone`);
  const added = [...is.values()]
    .filter((app) => !was.has(app.id))
    .map((app) => `table ${app.name} (${app.id}) is new`);
  const changed = [...is.values()].flatMap((app) => {
    const old = was.get(app.id);
    return old === undefined ? [] : compareTableLayouts(old, app);
  });
  return [...missing, ...added, ...changed];
}

/** Lists the expected nodes that are missing or not ALIVE. Other nodes do not matter. */
export function findMissingNodes(
  expected: readonly string[],
  servers: readonly ReplicaServer[],
): readonly string[] {
  return expected.flatMap((address) => {
    const server = servers.find((candidate) => candidate.address === address);
    if (server === undefined) return [`replica server ${address} is not listed`];
    return server.alive ? [] : [`replica server ${address} is UNALIVE`];
  });
}

/** @param level the expected meta level; not checked if it is left out */
export function findClusterDifferences(info: ClusterInfo, level = info.level): readonly string[] {
  return [
    ...(info.primaryMetaServer === undefined ? ["no meta server leads"] : []),
    ...(info.level === level ? [] : [`meta_function_level is ${info.level}, expected ${level}`]),
  ];
}

/** Pegasus balances each table by itself, so even a balanced cluster's totals differ somewhat. */
const MAX_PRIMARY_SHARE = 1.25;

/** Lists each live server's primaries, such as `rep1:34801 has 12`, if one server has far more than its share. */
export function findUnbalancedPrimaries(servers: readonly ReplicaServer[]): readonly string[] {
  const live = servers.filter(({ alive }) => alive);
  const counts = live.map(({ primaries = 0 }) => primaries);
  const share = counts.reduce((sum, count) => sum + count, 0) / counts.length;
  if (!counts.some((count) => count > share * MAX_PRIMARY_SHARE + 1)) return [];
  return live.map(({ address, primaries }) => `${address} has ${primaries}`);
}

/** Whether two lists name the same servers, in any order, under the same chroot, like `a:1,b:2/x` and `b:2, a:1/x`. */
export function isSameHostsList(first: string, second: string): boolean {
  const normalizeHostsList = (hosts: string) => {
    const slash = hosts.indexOf("/");
    const servers = (slash < 0 ? hosts : hosts.slice(0, slash)).split(",").map((server) => server.trim());
    const chroot = slash < 0 ? "" : hosts.slice(slash).trim().replace(/\/+$/, "");
    return `${servers.sort().join(",")}${chroot}`;
  };
  return normalizeHostsList(first) === normalizeHostsList(second);
}

/** Whether a `hosts_list` names these servers, under any chroot. */
export function hasSameServers(hostsList: string, servers: string): boolean {
  return isSameHostsList(hostsList.replace(/\/.*$/, ""), servers);
}

export type RecoveryVerdict =
  /** Every partition came back with all of its replicas. */
  | { readonly kind: "complete" }
  /** The result is ERR_OK, but the hints report possible losses. */
  | { readonly kind: "complete-with-losses"; readonly hints: readonly RecoveryHint[] }
  /** ERR_TRY_AGAIN: nothing was written, and the recovery can be retried after fixing what the hints report. */
  | { readonly kind: "may-be-tried-again"; readonly hints: readonly RecoveryHint[] }
  /** ERR_SERVICE_ALREADY_RUNNING: the metas are not waiting for a recovery, perhaps because one has already run. */
  | { readonly kind: "not-waiting" }
  /** The shell received no reply, so the state of the metas must be checked before continuing. */
  | { readonly kind: "unknown" }
  | { readonly kind: "failed"; readonly code: string; readonly hints: readonly RecoveryHint[] };

export function classifyRecovery(outcome: RecoveryOutcome): RecoveryVerdict {
  if (outcome.kind === "no-reply") return { kind: "unknown" };
  const { code, hints } = outcome;
  switch (code) {
    case "ERR_OK":
      return hints.length === 0 ? { kind: "complete" } : { kind: "complete-with-losses", hints };
    case "ERR_TRY_AGAIN":
      return { kind: "may-be-tried-again", hints };
    case "ERR_SERVICE_ALREADY_RUNNING":
      return { kind: "not-waiting" };
    default:
      return { kind: "failed", code, hints };
  }
}

function compareTableLayouts(old: TableLayout, app: TableLayout): readonly string[] {
  const name = `table ${app.name} (${app.id})`;
  const describeChange = (what: string, was: string | number, is: string | number) =>
    was === is ? [] : [`${name}: ${what} was ${was}, is ${is}`];
  return [
    ...describeChange("name", old.name, app.name),
    ...describeChange("status", old.status, app.status),
    ...describeChange("partition count", old.partitions, app.partitions),
    ...describeChange("replica count", old.replicas, app.replicas),
  ];
}
