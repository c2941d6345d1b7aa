/**
 * Proves for `verify-tree.ts` that the started destination of a live move holds exactly the seed's tree, ACLs included.
 *
 * Every server must report the expected number of znodes and zxid, and its _record_ must match, if it has one. A record
 * is what a server has noted about the tree that it loaded: a snapshot that it has written, or a digest in its log. A
 * logged digest does not cover the ACLs. So the first of these that is possible completes the proof:
 *
 * 1. Some server's record is a snapshot.
 * 2. The tree in the leader's memory is compared. The leader sends it if this tool can join as an observer.
 * 3. The seed's file is read back from the leader's disk. Writes are not paused yet, so there is time for that.
 */
import { requireNoProblems } from "../../../engine/errors";
import { getDataFilePath } from "../../server/data/data-directory";
import { compareServedTree, compareWrittenSnapshot } from "./loaded-tree";
import { requireEachServerMatches, type TreeCheck, type TreeProof } from "./require-tree";

/** @throws Refusal if there is a difference */
export async function requireReplicaTree(check: TreeCheck): Promise<TreeProof> {
  const { ensemble, started, seedName, expected } = check;

  const { serversWithRecord } = await requireEachServerMatches(check);
  // Servers that are known to log a digest have that as their record. All other records are snapshots.
  const recordsCoverAcls = ensemble.managed?.digestLog === undefined;
  if (serversWithRecord.length > 0 && recordsCoverAcls) return { fullyCompared: serversWithRecord };

  const { leader, isRead, problems } = await compareServedTree(started, expected);
  requireNoProblems(problems);
  if (isRead) return { fullyCompared: [...new Set([...serversWithRecord, leader])] };

  const seedPath = getDataFilePath(ensemble.dataDir, seedName);
  requireNoProblems(await compareWrittenSnapshot(ensemble.server(leader).host, seedPath, expected));
  // This has checked the leader's file, and not the tree that the leader has loaded, so the leader is not added.
  return { fullyCompared: serversWithRecord };
}
