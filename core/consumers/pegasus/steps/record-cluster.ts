/**
 * Records the state of a cluster before its metas stop. The proof afterwards compares with it, and the level is
 * restored from it. If a copy would overwrite what a meta has written since the last move, nothing is recorded and the
 * move is refused.
 */
import type { FenceDirection } from "../../driver";
import { MigrationError } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { waitFor } from "../../../engine/wait";
import { folderOf, makeFolder } from "../../../journal/folder";
import { defineStep, runsOnce } from "../../../zookeeper/define-step";
import type { HostAccess, World } from "../../../transports/contract";
import { findTroubles } from "../check";
import { leaseIn, observeLeases, withoutMeta, type Lease } from "../leases";
import { observeCluster, type ClusterState, type Pegasus } from "../observe";
import { overwritingOf, refuseOverwriting, type Overwriting } from "../overwriting";
import { formatShellFailure } from "../read/answer";
import { findMissingNodes, sameZooKeeperHosts } from "../read/judge";
import { GET_META_LEVEL, type MetaLevel } from "../read/meta-level";
import { aliveIn } from "../read/nodes";
import type { ClusterRecord } from "../record";
import { allDown } from "../running";
import { askShell, type AskedMeta, type ShellPlace } from "../shell";
import { loadSettings, observeSettings, saveSettings } from "../table-settings";

/** A running replica server is ALIVE one beacon (3 s) after a meta has started. This is the time of ten beacons. */
const REPORTED_MS = 30_000;

interface Args extends Overwriting {
  readonly consumer: string;
  readonly shell: ShellPlace;
  /** Whether the cluster has to be healthy. */
  readonly strict: boolean;
  /** Whether its metadata will be recovered. This uses only the replica servers that are ALIVE now. */
  readonly recovers: boolean;
  /** Whether an earlier move has left it fenced. */
  readonly fenced: boolean;
  readonly metas: readonly AskedMeta[];
  /** The last record in the journal. */
  readonly earlier?: ClusterRecord;
  /** The lease of a replica server that does not report its own. */
  readonly lease: Lease;
}

export function recordClusterStep(pegasus: Pegasus, direction: FenceDirection): Step {
  const { desired, facts } = pegasus;
  return recordCluster.step({
    id: recordId(desired.name),
    host: facts.shell.on ?? "ops",
    args: {
      consumer: desired.name,
      shell: facts.shell,
      strict: direction.strict,
      recovers: desired.method === "recover",
      ...overwritingOf(pegasus, direction),
      fenced: facts.fencedBy !== undefined,
      metas: facts.metas.map(({ name, port, names }) => ({ name, port, names })),
      earlier: facts.record,
      lease: leaseIn(facts.metas.find((meta) => meta.config)?.config),
    },
    says: "back up cluster_info, nodes -d and ls -a -d into the journal, and the envs beside it",
  });
}

export function recordId(consumer: string): string {
  return `record ${consumer}`;
}

export const recordCluster = defineStep<Args, ClusterRecord>({
  kind: "pg.record",
  observe: runsOnce("recorded", "not recorded by this process"),
  async apply({ args, world, run, step }) {
    const { earlier, metas, strict } = args;
    const file = `${folderOf(world.migration)}/${args.consumer}-record.json`;
    const fileHost = world.host(metas[0]?.name ?? step.host);
    const saved = await readSaved(fileHost, file);
    const own = saved?.run === run ? saved.record : undefined;
    await refuseOverwriting(world, args, metas);
    const withoutAsking = async (last: ClusterRecord) => {
      if (!own) await recordSettings(world, args, undefined);
      return asOfNow(last, args);
    };
    // No meta can be asked any more, so we use what was recorded before they stopped.
    if (await allDown(world, metas)) {
      const last = saved?.record ?? earlier;
      if (last) return withoutAsking(last);
      throw new MigrationError(
        "no meta server runs, and nothing was recorded before. Start the metas, and run the same command again.",
      );
    }
    const cluster = await observeReported(world, args);
    if (typeof cluster === "string" || (!strict && cluster.primary === undefined)) {
      const last = own ?? earlier;
      if (!strict && last) return withoutAsking(last);
      throw new MigrationError(typeof cluster === "string" ? cluster : "no meta server leads");
    }
    const made = await makeRecord(world, args, cluster);
    await recordSettings(world, args, cluster);
    // A run that starts over finds the level that it has set itself. After a half-finished repointing, we find the
    // level that a meta starts with. In both cases the recorded level is the right one.
    const before = own ?? (args.fenced ? earlier : undefined);
    const record = {
      ...made,
      level: before?.level ?? made.level,
      freezed: made.freezed || before?.freezed === true,
    };
    await makeFolder(fileHost, world.migration);
    const text = `${JSON.stringify({ ...record, run }, undefined, 2)}\n`;
    await fileHost.writeFile(file, text, { mode: "0600" });
    return record;
  },
});

/** Saves the tables' settings as the leading meta tells them. If none does, those of the last move are outdated. */
async function recordSettings(world: World, args: Args, cluster: ClusterState | undefined): Promise<void> {
  // The meta of a half-done recovery tells the envs of the replicas' records.
  if (args.fenced && args.earlier?.recovers) return;
  const tables = cluster && (await observeSettings(world, args.shell, cluster.apps));
  if (typeof tables === "object") return saveSettings(world, args, { isCurrent: true, tables });
  if (tables !== undefined && args.strict)
    throw new MigrationError(`${tables}. The envs must be known before the metas stop.`);
  const saved = await loadSettings(world, args);
  if (saved) await saveSettings(world, args, { ...saved, isCurrent: false });
}

/** Waits until every replica server that was ALIVE is so again. It may not have reported yet to a restarted meta. */
async function observeReported(
  world: World,
  { shell, metas, recovers, earlier }: Args,
): Promise<ClusterState | string> {
  const wanted = recovers ? aliveIn(earlier?.nodes ?? []) : [];
  const { cluster } = await waitFor(
    async () => {
      const cluster = await observeCluster(world, shell, metas);
      const missing = typeof cluster === "string" ? [] : findMissingNodes(wanted, cluster.nodes);
      return { done: missing.length === 0, found: missing.join("; "), cluster };
    },
    { timeoutMs: REPORTED_MS, everyMs: 1000 },
  );
  return cluster;
}

/** The last record in the file beside the journal, and the run that wrote it. */
async function readSaved(
  host: HostAccess,
  file: string,
): Promise<{ readonly run: string; readonly record: ClusterRecord } | undefined> {
  const saved = await host.readFile(file);
  if (!saved) return undefined;
  const { run, ...record } = JSON.parse(saved.toString("utf8")) as ClusterRecord & { readonly run: string };
  return { run, record };
}

/** A record is up to date if it was made on the side that is left now, and if the metas have not worked since. */
function asOfNow(earlier: ClusterRecord, { from, recovers }: Args): ClusterRecord {
  const made = sameZooKeeperHosts(earlier.hostsList, from);
  return { ...earlier, recovers, older: earlier.older === true || !made };
}

async function makeRecord(
  world: World,
  { metas, strict, recovers, lease, shell }: Args,
  cluster: ClusterState,
): Promise<ClusterRecord> {
  const names = metas.map(({ name }) => name);
  const troubles = strict ? findTroubles(cluster, names) : [];
  if (troubles.length > 0) {
    throw new MigrationError(
      `${troubles.join("; ")}. Every node must be ALIVE and every partition healthy before the metas stop.`,
    );
  }
  const leases = await observeLeases(world.host(names[0] ?? ""), cluster.nodes, lease);
  const level = await levelSet(world, shell, cluster.info.level);
  return {
    primary: cluster.primary ?? names[0] ?? "",
    level,
    freezed: level !== cluster.info.level,
    root: cluster.info.zookeeperRoot,
    hostsList: cluster.info.zookeeperHosts.replace(/\/.*$/, ""),
    nodes: cluster.nodes,
    apps: cluster.apps,
    recovers,
    leaseSeconds: withoutMeta(leases, metas.length).stoppedAfter,
  };
}

/**
 * `cluster_info` reports the level in force. It is freezed while too few replica servers are ALIVE, whatever level was
 * set. `get_meta_level` reports the level that was set. Source: Pegasus `meta_service::get_function_level` and
 * `on_control_meta_level`.
 */
async function levelSet(world: World, shell: ShellPlace, inForce: MetaLevel): Promise<MetaLevel> {
  if (inForce !== "freezed") return inForce;
  const answer = await askShell(world, shell, GET_META_LEVEL);
  if (!answer.ok) throw new MigrationError(`get_meta_level: ${formatShellFailure(answer.failure)}`);
  return answer.value;
}
