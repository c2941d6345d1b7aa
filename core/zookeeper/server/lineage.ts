/**
 * Decides whether servers still hold the data that a move gave them, or have lost their files and restarted empty. Pure.
 *
 * A zxid cannot show that: every election raises the epoch, so an ensemble that has restarted empty soon passes any recorded
 * zxid. The names of the files can, because a move leaves a server with one snapshot, the seed, and nothing older.
 * For the seed `snapshot.100000050`:
 *
 * | a server's files                              | conclusion                                                               |
 * | --------------------------------------------- | ------------------------------------------------------------------------ |
 * | snapshot.100000050, log.200000001             | It has kept its data.                                                    |
 * | snapshot.0, log.300000001                     | It has restarted empty, and has built another tree.                      |
 * | snapshot.0, snapshot.200000009, log.20000000a | It has restarted empty, but a leader has refilled it with a snapshot.    |
 * | snapshot.0, log.300000001, snapshot.300000070 | It has restarted empty. The last snapshot may be its own, or a leader's. |
 */
import { parseFileZxid } from "../protocol/files/file-name";
import { getZxidCounter } from "../protocol/files/zxid-order";
import type { DataFiles, NamedFile } from "./data/data-directory";

/** What an ensemble is known to have held. */
export interface DataBaseline {
  /** The last zxid that it is known to have acknowledged. */
  readonly zxid?: bigint;
  /** Absent unless a whole-ensemble move has given the ensemble its data. Nothing can be concluded then. */
  readonly seed?: Seed;
}

interface Seed {
  readonly zxid: bigint;
  readonly znodes: number;
}

export interface VoterFiles extends DataFiles {
  /** The node count from `srvr`, if the voter serves. */
  readonly nodeCount?: number;
}

/**
 * Whether the ensemble serves a tree that does not descend from the seed.
 * @param voters undefined for a voter whose files could not be listed
 */
export function servesOtherTree(
  voters: readonly (VoterFiles | undefined)[],
  quorum: number,
  { seed }: DataBaseline,
): boolean {
  if (!seed) return false;
  const listed = voters.filter((voter) => voter !== undefined);
  const emptied = listed.filter((voter) => hasRestartedEmpty(voter, seed.zxid));
  // Fewer than a quorum cannot have elected a leader without a voter that has the data.
  if (emptied.length < quorum) return false;

  // All serving voters have their leader's tree, so the evidence of one is enough.
  const trees = emptied.map((voter) => classifyServedTree(voter, seed));
  if (trees.includes("other tree")) return true;
  // If every voter has restarted empty, no leader can have had the data to send.
  const hasEveryVoterRestartedEmpty = emptied.length === voters.length;
  return hasEveryVoterRestartedEmpty && trees.includes("other tree or refilled");
}

type ServedTree = "other tree" | "refilled" | "other tree or refilled" | "unknown";

/** Judges what a voter that has restarted empty serves now. */
function classifyServedTree({ nodeCount, snapshots, logs }: VoterFiles, seed: Seed): ServedTree {
  if (nodeCount === undefined) return "unknown";
  if (isEmptyTree(nodeCount, seed)) return "other tree";
  if (snapshots.length === 0) return "unknown";

  // A leader with the data would have sent a snapshot that is at least as new as the seed.
  const laterSnapshot = snapshots.find((snapshot) => getZxid(snapshot) >= seed.zxid);
  if (!laterSnapshot) return "other tree";
  // A log from before that snapshot holds writes to the empty tree, so the voter may have taken the snapshot of that tree.
  const hasEarlierLog = logs.some((log) => getZxid(log) <= getZxid(laterSnapshot));
  return hasEarlierLog ? "other tree or refilled" : "refilled";
}

/** `srvr` counts the root twice, /zookeeper, /zookeeper/quota and, since 3.5, /zookeeper/config. */
const MAX_EMPTY_NODE_COUNT = 5;

/** The seed may itself be that small, so a tree with more nodes than the seed does not count as empty. */
function isEmptyTree(nodeCount: number, seed: Seed): boolean {
  return nodeCount <= MAX_EMPTY_NODE_COUNT && nodeCount <= seed.znodes;
}

/** A {@link DataBaseline} of which only the zxids need to be known. */
interface BaselineZxids {
  readonly zxid?: bigint;
  readonly seed?: { readonly zxid: bigint };
}

/**
 * Whether one server, running or not, has restarted empty, and its files do not prove that a leader has refilled it.
 * @param lastZxid the last transaction in those files
 */
export function isEmptiedAndNotRefilled(
  files: DataFiles,
  lastZxid: bigint,
  baseline: BaselineZxids,
): boolean {
  const { seed, zxid: acknowledgedZxid = 0n } = baseline;
  if (!seed || !hasRestartedEmpty(files, seed.zxid)) return false;
  const hasLaterSnapshot = files.snapshots.some((snapshot) => getZxid(snapshot) >= seed.zxid);
  const reachesAcknowledgedZxid = lastZxid >= acknowledgedZxid;
  // A counter of 0 only marks the beginning of an epoch. An empty ensemble reaches such a zxid by elections alone.
  const endsWithTransaction = getZxidCounter(lastZxid) > 0n;
  const isRefilled = hasLaterSnapshot && reachesAcknowledgedZxid && endsWithTransaction;
  return !isRefilled;
}

/** Whether the server has a file that is older than the seed, or has no snapshot, as when 3.4 starts without data. */
function hasRestartedEmpty({ snapshots, logs }: DataFiles, seedZxid: bigint): boolean {
  return snapshots.length === 0 || [...snapshots, ...logs].some((file) => getZxid(file) < seedZxid);
}

function getZxid({ name }: NamedFile): bigint {
  return parseFileZxid(name);
}
