/**
 * Verifies that a cluster works on its new ensemble and is what it was before: what every meta has loaded, which one
 * leads, the level, the nodes, the tables with their envs, and the health of every partition.
 *
 * The quick questions come first, since each start of the shell takes a second. The first wrong answer ends the verification.
 */
import { MigrationError } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import type { RuntimeContext } from "../../zookeeper/runtime";
import { namesEnsemble, type JoinedEnsemble } from "./joined-ensemble";
import { observeLoaded } from "./loaded";
import { observeCluster } from "./observe";
import type { App } from "./read/apps";
import {
  findChangedApps,
  findClusterDifferences,
  findMissingNodes,
  findUnhealthy,
  isCanary,
} from "./read/judge";
import type { MetaLevel } from "./read/meta-level";
import { aliveIn } from "./read/nodes";
import type { ClusterRecord } from "./record";
import type { MetaPort } from "./running";
import type { ShellPlace } from "./shell";
import {
  findChangedSettings,
  loadSettings,
  observeSettings,
  settingsPath,
  type TableSettings,
} from "./table-settings";

/** The state that a cluster must have. */
export interface Expected extends JoinedEnsemble {
  readonly consumer: string;
  readonly shell: ShellPlace;
  readonly metas: readonly MetaPort[];
  /** Its state before its metas stopped. */
  readonly record?: ClusterRecord;
  /** Whether dropped tables may be there again, as after a recovery. */
  readonly mayReturn: boolean;
  /** Whether tables may have changed; absent for a recovery. */
  readonly mayChange?: boolean;
  /** Whether replica servers may be missing, as after `recover -b`. The others must hold every replica. @default false */
  readonly mayLackNodes?: boolean;
}

/** What was compared, for the report. */
export type ClusterVerification = {
  readonly hostsList: string;
  readonly primary?: string;
  readonly level: MetaLevel;
  readonly nodesAlive: number;
  readonly tables: number;
  /** Whether the values of the envs were compared, and if not, why. */
  readonly envs: string;
  readonly partitionsFullyHealthy: number;
};

/**
 * If everything is right, the result of the finding is what was compared. Otherwise the finding says what is wrong.
 * @param options `workedSince`: whether a meta was started after the cluster was recorded, so that there may be new
 * tables
 */
export async function verifyCluster(
  runtime: RuntimeContext,
  expected: Expected,
  { workedSince }: { readonly workedSince: boolean },
): Promise<Observation<ClusterVerification>> {
  const wrong = await metasWrong(runtime, expected);
  if (wrong.length > 0) return { done: false, found: wrong.join("; ") };
  const cluster = await observeCluster(runtime, expected.shell, []);
  if (typeof cluster === "string") return { done: false, found: cluster };
  // The leading meta reports the list in its own file, and each file may name the servers in its own way.
  const namesThem = await Promise.all(
    expected.metas.map(({ name }) =>
      namesEnsemble(cluster.info.zookeeperHosts, expected, { runtime, host: runtime.host(name) }),
    ),
  );
  const before = expected.record;
  if (!before)
    throw new MigrationError(
      "pegasus-nothing-to-compare",
      "nothing was recorded before the metas stopped, so nothing can be compared",
    );
  // A recovery brings dropped tables back. The user has accepted that.
  const returned = new Set(
    expected.mayReturn ? before.apps.filter((app) => app.status === "DROPPED").map((app) => app.id) : [],
  );
  const known = new Set(before.apps.map((app) => app.id));
  const apps = cluster.apps.filter(
    (app) => !returned.has(app.id) && ((before.older !== true && !workedSince) || known.has(app.id)),
  );
  const settings = expected.mayChange === true ? undefined : await loadSettings(runtime, expected);
  const saved = settings?.isCurrent ? settings.tables : undefined;
  // A recovery restores the names that the tables had when the metas stopped, which was after the record.
  const names = new Map(saved?.map(({ id, name }) => [id, name]));
  const recorded = before.apps.map((app) => ({ ...app, name: names.get(app.id) ?? app.name }));
  const live = cluster.apps.filter((app) => app.status !== "DROPPED" && !isCanary(app));
  const found = [
    ...findClusterDifferences(cluster.info, {
      zookeeperRoot: before.root,
      level: levelFor(before, cluster.info.level),
    }),
    ...(namesThem.includes(true) ? [] : [`zookeeper_hosts is ${cluster.info.zookeeperHosts}`]),
    ...(expected.mayLackNodes ? [] : findMissingNodes(aliveIn(before.nodes), cluster.nodes)),
    ...(expected.mayChange === true ? [] : findChangedApps(recorded, apps)),
    ...findUnhealthy(live),
  ];
  if (found.length > 0) return { done: false, found: found.slice(0, 5).join("; ") };
  const changed = saved ? await checkSettings(runtime, expected, { saved, apps: live }) : [];
  if (changed.length > 0) return { done: false, found: changed.join("; ") };
  const skipped =
    expected.mayChange === true ? "acceptLost is set" : "no meta could be asked for them before";
  const verification = {
    hostsList: cluster.info.zookeeperHosts,
    primary: cluster.info.primaryMetaServer,
    level: cluster.info.level,
    nodesAlive: aliveIn(cluster.nodes).length,
    tables: live.length,
    envs: saved ? "the same values as were saved" : `not compared: ${skipped}`,
    partitionsFullyHealthy: live.reduce((sum, app) => sum + app.partitions, 0),
  };
  const text = `${verification.primary} leads, level ${verification.level}, ${verification.nodesAlive} nodes ALIVE, ${verification.tables} tables with ${verification.partitionsFullyHealthy} partitions fully healthy`;
  return { done: true, found: text, result: verification };
}

/** The expected level. If it was `freezed` before, it may still be: no more nodes must be ALIVE than before. */
function levelFor({ level, freezed }: ClusterRecord, inForce: MetaLevel): MetaLevel {
  return freezed && inForce === "freezed" ? inForce : level;
}

async function metasWrong(runtime: RuntimeContext, expected: Expected): Promise<string[]> {
  const answers = await Promise.all(
    expected.metas.map(async ({ name, port }) => {
      const host = runtime.host(name);
      const loaded = await observeLoaded(host, { ...expected, port });
      if (!loaded) return [`${name} does not run`];
      if (!(await namesEnsemble(loaded.hostsList, expected, { runtime, host })))
        return [`${name} runs with hosts_list ${loaded.hostsList}`];
      return loaded.recover ? [`${name} runs with recover_from_replica_server = true`] : [];
    }),
  );
  return answers.flat();
}

/** `ls` says only how many envs a table has, so the leading meta is asked for their values. */
async function checkSettings(
  runtime: RuntimeContext,
  expected: Expected,
  { saved, apps }: { readonly saved: readonly TableSettings[]; readonly apps: readonly App[] },
): Promise<string[]> {
  const now = await observeSettings(runtime, expected.shell, apps);
  if (typeof now === "string") return [now];
  const changed = findChangedSettings(saved, now).slice(0, 5);
  if (changed.length === 0) return [];
  return [...changed, `the values of before are in ${settingsPath(runtime, expected)} on each meta's host`];
}
