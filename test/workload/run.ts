/** One run: a generated workload goes through the chosen data paths, to the target's release and back. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { gte } from "semver";
import { getVersionDir } from "../../core/zookeeper/server/data/data-directory";
import type { Ensemble } from "../contract/zookeeper-ensemble";
import { readRecordedFile } from "../unit/zookeeper/protocol/recorded";
import { checkBackup, checkFreezeUnderLoad, startSnapshotMove } from "./files";
import { LiveMove, type FaultCounts } from "./live";
import { Random } from "./random";
import { listClientPorts, listJvmOptions, Scene, type Machine, type Move, type Side } from "./scene";
import { startTreeMove } from "./tree";
import { Workload, type WorkloadCounts } from "./workload";

export const DATA_PATHS = ["live", "snapshot", "tree", "backup"] as const;
export type DataPath = (typeof DATA_PATHS)[number];

export interface RunOptions {
  readonly seed: number;
  readonly source: string;
  readonly target: string;
  /** The least number of transactions in both directions together. */
  readonly transactions: number;
  /** See `Features.burst`. */
  readonly burst: number;
  readonly paths: readonly DataPath[];
}

export interface RunResult extends WorkloadCounts, FaultCounts {
  /** Absent if every path was exact. */
  readonly failure?: { readonly error: unknown; readonly directories: readonly string[] };
}

/** The shares of a direction's transactions that precede the seed, and that follow the point of the backup. */
const WARM_UP_SHARE = 0.05;
const LAST_SHARE = 0.05;

export async function runWorkload(
  machine: Machine,
  options: RunOptions,
  log: (line: string) => void,
): Promise<RunResult> {
  const scene = new Scene(machine);
  const faults: FaultCounts = { relayKills: 0, leaderRestarts: 0 };
  const [source, target] = chooseSides(options);
  const workload = new Workload();
  let error: unknown;
  try {
    let from: Ensemble | undefined;
    for (const [origin, to] of [[source, target] as const, [target, source] as const]) {
      const seed = `${options.seed}/${origin === source ? "forward" : "back"}`;
      log(`${origin.version} (${origin.charset}) to ${to.version}`);
      await from?.restartWith(listJvmOptions(origin, { expires: true }));
      from ??= await startSource(scene, origin);
      workload.moveTo(seed, origin, listClientPorts(from));
      from = await runMove({ scene, seed, workload, from, origin, to, log }, options, faults);
    }
  } catch (caught) {
    error = caught;
  }
  workload.stop();
  const directories = await scene.close({ keepsFiles: error !== undefined });
  return { ...workload.counts, ...faults, failure: error === undefined ? undefined : { error, directories } };
}

/**
 * The servers get an empty snapshot, which 3.4.14 does not write by itself. If a server's first snapshot came after an
 * election, its files would look as if older snapshots had been purged, and `findPossibleGap` would reject its log.
 */
async function startSource(scene: Scene, side: Side): Promise<Ensemble> {
  const ensemble = await scene.createEnsemble(side, { expires: true });
  for (const { dataLogDir } of ensemble.servers)
    writeFileSync(join(getVersionDir(dataLogDir), "snapshot.0"), readRecordedFile("3.4.5", "snapshot.0"));
  return ensemble.start();
}

/** @returns the destination of the live move, which goes on as the origin of the next move */
async function runMove(move: Move, options: RunOptions, faults: FaultCounts): Promise<Ensemble | undefined> {
  const { scene, workload, from, log } = move;
  const transactions = options.transactions / 2;
  const has = (path: DataPath) => options.paths.includes(path);
  const judge = async (path: string, check: Promise<void> | undefined) => {
    if (!check) return;
    await check;
    log(`${path}: equal`);
  };

  await workload.run(transactions * WARM_UP_SHARE);
  const live = has("live") ? await LiveMove.start(move) : undefined;
  try {
    const bulk = transactions * (1 - WARM_UP_SHARE - LAST_SHARE);
    await (live ? live.runWithFaults(bulk, faults) : workload.run(bulk));
    // These copies begin after the faults, because an election may rightly make a move start over.
    await judge("snapshot, frozen under load", has("snapshot") ? checkFreezeUnderLoad(move) : undefined);
    const finishSnapshot = has("snapshot")
      ? await workload.runDuring(() => startSnapshotMove(move))
      : undefined;
    const finishTree = has("tree") ? await startTreeMove(move) : undefined;
    const earlier = has("backup") ? await scene.settle(from, workload) : undefined;
    await workload.run(transactions * LAST_SHARE);
    if (earlier) {
      const checking = workload.runDuring(() => checkBackup(move, earlier.tree, { zxid: earlier.zxid }));
      await judge("backup as of an earlier transaction", checking);
    }

    const { tree, sessions } = await scene.settle(from, workload);
    log(`${tree.size} znodes after ${workload.counts.transactions} transactions`);
    await judge("backup", has("backup") ? checkBackup(move, tree) : undefined);
    await judge("tree", finishTree?.(tree));
    await judge("live", live?.finish(tree, sessions));
    if (!live) await from.stopFollowersThenLeader();
    await judge("snapshot", finishSnapshot?.(tree));
  } finally {
    await live?.killRelayProcess();
  }
  await scene.removeEnsemble(from);
  return live?.destination;
}

function chooseSides({ seed, source, target, burst }: RunOptions): [Side, Side] {
  const random = new Random(`${seed}/sides`);
  // With TTL znodes enabled, a server would mistake the session ids of 3.4.5 for them (ZOOKEEPER-1622).
  const hasUsualSessionIds = gte(source, "3.4.6");
  const toSide = (version: string, charset: Side["charset"]): Side => ({
    version,
    charset,
    burst,
    containers: gte(version, "3.5.0"),
    // Neither a live nor a tree move can write an ACL that the other side rejects.
    newerAcls: gte(source, "3.5.0") && gte(target, "3.5.0"),
    ttls: gte(version, "3.5.4") && hasUsualSessionIds,
    lateMultiFailures: gte(version, "3.4.6") || seed % 2 === 0,
  });
  // The package starts the target's servers with UTF-8.
  return [toSide(source, random.pick(["UTF-8", "US-ASCII"])), toSide(target, "UTF-8")];
}
