/**
 * Proves for `verify-tree.ts` that the started destination of a move by snapshot holds the expected tree.
 *
 * Every server must report the expected number of znodes and zxid, and its _record_ must match, if it has one. A record
 * is what a server has noted about the tree that it loaded: a digest in its log, or a snapshot that it has written. If
 * no server has a record, the tree in the leader's memory is compared instead.
 *
 * A destination without a firewall rule is open as soon as it starts, so a client may have changed the tree already. If
 * there is a difference and a client has written, the comparison is repeated with only what later writes cannot change.
 */
import { askEach, selectConfirmed } from "../../../engine/ask";
import { Refusal, requireNoProblems } from "../../../engine/errors";
import type { Server } from "../../server/ensemble";
import { readServerWrites } from "../../server/writes-since";
import { hasSeedFile } from "../seed/held-copy";
import { compareServedTree } from "./loaded-tree";
import { requireEachServerMatches, type TreeCheck, type TreeProof } from "./require-tree";

/** @throws Refusal if there is a difference */
export async function requireSnapshotCopyTree(check: TreeCheck): Promise<TreeProof> {
  try {
    return await requirePresentTree(check);
  } catch (error) {
    if (error instanceof Refusal && (await hasClientWrites(check))) return requireTreeBeforeWrites(check);
    throw error;
  }
}

async function requirePresentTree(check: TreeCheck): Promise<TreeProof> {
  // A logged digest does not cover the ACLs. It is enough here, because `try-seed.ts` has already compared those.
  const { serversWithRecord } = await requireEachServerMatches(check);
  if (serversWithRecord.length > 0) return { fullyCompared: serversWithRecord };

  // The leader sends its tree if this tool can join it as an observer.
  const { leader, isRead, problems } = await compareServedTree(check.started, check.expected);
  requireNoProblems(problems);
  if (isRead) return { fullyCompared: [leader] };
  check.log(`${leader} cannot be joined: its zxid and its count of znodes are all that was compared`);
  return { fullyCompared: [] };
}

async function hasClientWrites({ started, expected: { zxid } }: TreeCheck): Promise<boolean> {
  const answers = await Promise.all(started.servers.map((server) => readServerWrites(server, { zxid })));
  return answers.some(({ state }) => state === "known");
}

/** Compares the servers' records and zxids, but not their present number of znodes. */
async function requireTreeBeforeWrites(check: TreeCheck): Promise<TreeProof> {
  const resynced = await listResyncedServers(check);
  const expected = { ...check.expected, ignoresLaterWrites: true };
  const { serversWithRecord } = await requireEachServerMatches({ ...check, expected }, resynced);
  if (serversWithRecord.length === 0)
    check.log(
      "clients have written already: the checksums of the files and the zxid are all that was compared",
    );
  return { fullyCompared: serversWithRecord };
}

/**
 * Lists the servers that have lost the copied files, and have received their leader's tree instead. They have no record
 * of loading the copy, but their tree is the copy as long as a quorum has kept the files. Without such a quorum, no server
 * is listed, so that every server is compared.
 */
async function listResyncedServers({ ensemble, started, seedName }: TreeCheck): Promise<Server[]> {
  const answers = await askEach(started.servers, (server) => hasSeedFile(server, seedName));
  // A server that does not answer is in neither list.
  const serversWithSeed = selectConfirmed(answers, (hasFile) => hasFile);
  const serversWithoutSeed = selectConfirmed(answers, (hasFile) => !hasFile);
  return ensemble.includesQuorum(serversWithSeed) ? serversWithoutSeed : [];
}
