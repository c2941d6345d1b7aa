/**
 * Chooses the zxid after which the destination's log is read when the logs of both ensembles are compared for the first time.
 *
 * The destination has started from the seed, a snapshot that bears the old ensemble's zxid. So the obvious choice is that zxid.
 * But the reader of the logs (`LogReader`) refuses to pass a snapshot that lies between two transactions, because a server may
 * have been sent that snapshot in place of transactions that it never logged. And the destination can have such a snapshot
 * although nothing is missing:
 *
 *     snapshot.100000005    the seed, from epoch 1 of the old ensemble
 *     snapshot.200000000    sent to a server that joined in epoch 2, which ended without a transaction
 *     log.300000001         the destination's first transaction, in epoch 3
 *
 * Reading from 0x100000005 would report a gap, and after an election it may do so on every server. So in this case we begin directly
 * before the first transaction, at 0x300000000. That is safe only if we are sure which transaction is the first. Otherwise we keep
 * the seed's zxid, and accept that the comparison may fail with a gap.
 */
import { askEach, listEvidence, RETHROW_FAILED } from "../../engine/ask";
import { parseFileZxid } from "../protocol/files/file-name";
import { getZxidCounter } from "../protocol/files/zxid-order";
import { listServerFiles, type DataFiles } from "../server/data/data-directory";
import type { Peer } from "./peers";

/** @param leaderFiles the snapshots and logs of the destination's leader */
export async function findDestinationStartZxid(
  peers: readonly Peer[],
  leaderFiles: DataFiles,
  seedZxid: bigint,
): Promise<bigint> {
  const hasSnapshotOfEmptyEpoch = listSnapshotZxids(leaderFiles).some((zxid) => getZxidCounter(zxid) === 0n);
  if (!hasSnapshotOfEmptyEpoch) return seedZxid;
  const firstZxid = await findFirstLoggedZxid(peers, seedZxid);
  if (firstZxid === undefined) return seedZxid;

  // The destination's first transaction must follow the seed, and be the first of its epoch. If the oldest log begins with any
  // other, transactions may really be missing, and must not be skipped.
  const canBeFirstTxn = firstZxid > seedZxid && getZxidCounter(firstZxid) === 1n;
  return canBeFirstTxn ? firstZxid - 1n : seedZxid;
}

/**
 * Finds the destination's first transaction. If all servers still have the seed, none has purged a log, so the oldest log
 * among them begins with that transaction.
 * @returns undefined if there is no log, or if a server lacks the seed or is unreachable
 */
async function findFirstLoggedZxid(peers: readonly Peer[], seedZxid: bigint): Promise<bigint | undefined> {
  const listings = await listFilesOfReachableServers(peers);
  if (listings.length < peers.length) return undefined;
  if (!listings.every((files) => listSnapshotZxids(files).includes(seedZxid))) return undefined;

  const logZxids = listings.flatMap(({ logs }) => logs).map(({ name }) => parseFileZxid(name));
  const [oldestZxid] = logZxids.sort((a, b) => (a < b ? -1 : 1));
  return oldestZxid;
}

/** Leaves out the hosts that do not answer. @throws MigrationError if the listing fails on a host that does answer */
async function listFilesOfReachableServers(peers: readonly Peer[]): Promise<DataFiles[]> {
  const listFiles = ({ server }: Peer) => listServerFiles(server.host, server.ensemble);
  return listEvidence(await askEach(peers, listFiles, RETHROW_FAILED));
}

function listSnapshotZxids({ snapshots }: DataFiles): bigint[] {
  return snapshots.map(({ name }) => parseFileZxid(name));
}
