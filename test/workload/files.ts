/** The paths that copy files: the seed, a snapshot move, and backup and restore. */
import { createReadStream } from "node:fs";
import { writeFile } from "node:fs/promises";
import { streamBackup, writeBackup } from "../../core/zookeeper/backup/backup-file";
import type { Until } from "../../core/zookeeper/backup/export-server";
import { computeExpectedTree } from "../../core/zookeeper/protocol/files/expected-tree";
import { CannotMergeError } from "../../core/zookeeper/protocol/files/log-changes";
import { rewriteSnapshot } from "../../core/zookeeper/protocol/files/rewrite-snapshot";
import { readSessionIds } from "../../core/zookeeper/protocol/files/snapshot";
import { getDataFilePath } from "../../core/zookeeper/server/data/data-directory";
import { ensureEmptyTreeIsLogged } from "../../core/zookeeper/server/empty-tree";
import type { Server } from "../../core/zookeeper/server/ensemble";
import { copyFileSet } from "../../core/zookeeper/steps/seed/copy-file-set";
import { distributeSnapshot, type Distribution } from "../../core/zookeeper/steps/seed/distribute";
import { mergeAndDistribute, type Seeded } from "../../core/zookeeper/steps/seed/merge-files";
import { compactOffline, getCompactedPath } from "../../core/zookeeper/steps/seed/offline-start";
import { listUnsupportedTxnTypes } from "../../core/zookeeper/steps/seed/server-limits";
import { copyLogTail } from "../../core/zookeeper/steps/tail/copy-log-tail";
import type { Ensemble } from "../contract/zookeeper-ensemble";
import { filterZnodes, STORED_FIELDS, type Tree } from "./judge";
import { convertKinds, getLimits, type Move } from "./scene";

/** Merges the leader's files or, like the step `seed`, has an offline server compact them if that is impossible. */
export async function seedFirstServer(
  move: Move,
  destination: Ensemble,
  { isReplicating }: { readonly isReplicating: boolean },
): Promise<Seeded & { readonly donor: Server }> {
  const { server } = destination.servers[0]!;
  const donor = (await move.from.leader()).server;
  const params = { servers: [server.name], limits: getLimits(move.to), isReplicating };
  const distribution = { to: server.ensemble, params, log: () => undefined };
  const isEmptyTree = await ensureEmptyTreeIsLogged(donor);
  try {
    return { ...(await mergeAndDistribute(donor, distribution, { isEmptyTree })), donor };
  } catch (error) {
    if (!(error instanceof CannotMergeError)) throw error;
    move.log(`the seed needs compaction: ${error.message}`);
    const home = (move.to.containers ? destination : move.from).home;
    return { ...(await compactAndDistribute(move, { donor, home, distribution })), donor };
  }
}

/**
 * Seeds a server for a snapshot move.
 * @returns a function that copies the rest of the log once the origin has stopped, and judges the server
 */
export async function startSnapshotMove(move: Move): Promise<(expected: Tree) => Promise<void>> {
  const { scene, to } = move;
  const destination = await scene.createEnsemble(to, { expires: false, voters: 1 });
  const seeded = await seedFirstServer(move, destination, { isReplicating: false });
  const { host, dataLogDir } = destination.servers[0]!;
  const toFile = (name: string) => {
    const file = getDataFilePath(dataLogDir, name);
    return { file, open: async () => createReadStream(file) };
  };
  const snapshot = toFile(seeded.name);
  return async (expected) => {
    const limits = getLimits(to);
    const tail = await copyLogTail(
      { from: host, directories: seeded.donor.ensemble, last: seeded.last, atLeast: undefined },
      { hosts: [host], dataLogDir, limits },
      {
        after: seeded.lastZxid,
        sessions: await readSessionIds(snapshot.file, await snapshot.open()),
        unknown: listUnsupportedTxnTypes(limits),
        now: Date.now(),
      },
    );
    // The move refuses a log that does not fit the snapshot.
    if (tail.log !== undefined) await computeExpectedTree(snapshot, seeded, toFile(tail.log));
    await destination.start();
    await scene.requireTree(destination, convertKinds(omitEphemerals(expected), to), STORED_FIELDS);
    await scene.removeEnsemble(destination);
  };
}

/** Backs the origin up as of `until`, restores the backup on a server of the same release, and judges that server. */
export async function checkBackup(
  { scene, from, origin, seed }: Move,
  expected: Tree,
  until?: Until,
): Promise<void> {
  const path = scene.createPath(`backup-${seed}-${until?.zxid ?? "latest"}`);
  const { ensemble } = (await from.leader()).server;
  const { sha256, zxid } = await writeBackup(ensemble, path, { until, log: () => undefined });
  const restored = await scene.createEnsemble(origin, { expires: false, voters: 1 });
  const file = getDataFilePath(restored.servers[0]!.dataLogDir, `snapshot.${zxid.toString(16)}`);
  await writeFile(file, streamBackup({ path, sha256, replaceData: false, attempt: 1 }, undefined));
  await restored.start();
  await scene.requireTree(restored, omitEphemerals(expected), STORED_FIELDS);
  await scene.removeEnsemble(restored);
}

function omitEphemerals(tree: Tree): Tree {
  return filterZnodes(tree, ({ kind }) => kind !== "ephemeral");
}

async function compactAndDistribute(
  { scene, seed }: Move,
  { donor, home, distribution }: { donor: Server; home: string; distribution: Distribution },
): Promise<Seeded> {
  const { host } = donor;
  const { limits } = distribution.params;
  const folder = scene.createPath(`staging-${seed}`);
  const { set, last, settings } = await copyFileSet(
    { from: host, directories: donor.ensemble, on: host, folder },
    { where: "the destination", limits },
  );
  const { lastZxid, trustEmpty } = set;
  const server = { home, runAs: "root", maxHeap: "256m", juteMaxBuffer: limits.juteMaxBuffer };
  const name = await compactOffline(host, { ...server, folder, trustEmpty, settings, lastZxid });
  const path = getCompactedPath(folder, name);
  const distributed = await distributeSnapshot(distribution, lastZxid, (options) =>
    rewriteSnapshot(path, createReadStream(path), options),
  );
  return { ...distributed, lastZxid, last };
}
