/**
 * Proves for `verify-tree.ts` that the started destination holds the expected tree. Each `require…` function throws a
 * Refusal if it finds a difference. The `compare…` functions of `loaded-tree.ts`, which these call, only return problems.
 *
 * Every server must report the expected number of znodes, and must not be behind. The digests of the data and the ACLs
 * are then compared with the first of these that is available:
 *
 * 1. Each server's _record_ of the tree that it has loaded: a digest in its log, or a snapshot that it has written.
 * 2. The tree in the leader's memory, which the leader sends if this tool can join it as an observer.
 * 3. In a live move, the seed's file on the leader's disk.
 */
import { askEach, selectConfirmed } from "../../../engine/ask";
import { Refusal, requireNoProblems } from "../../../engine/errors";
import { getDataFilePath } from "../../server/data/data-directory";
import type { Ensemble, Server } from "../../server/ensemble";
import { readServerWrites } from "../../server/writes-since";
import { hasSeedFile } from "../seed/held-copy";
import {
  compareLoadedTree,
  compareServedTree,
  compareSrvrAnswer,
  compareWrittenSnapshot,
  type TreeExpectation,
} from "./loaded-tree";

export interface TreeCheck {
  /** The whole destination. */
  readonly ensemble: Ensemble;
  /** The part of it that the move has started. */
  readonly started: Ensemble;
  /** The file name of the seed. */
  readonly seedName: string;
  readonly expected: TreeExpectation;
  readonly log: (line: string) => void;
}

/** For a live move. @returns the names of the servers whose whole tree was compared */
export async function requireReplicaTree(check: TreeCheck): Promise<readonly string[]> {
  const serversWithRecord = await requireEachServerMatches(check);
  // A digest in a server's log does not cover ACLs, whereas a snapshot does.
  const isRecordLoggedDigest = check.ensemble.managed?.digestLog !== undefined;
  if (serversWithRecord.length > 0 && !isRecordLoggedDigest) return serversWithRecord;

  const { leader, isRead, problems } = await compareServedTree(check.started, check.expected);
  requireNoProblems(problems);
  if (isRead) return [...new Set([...serversWithRecord, leader])];

  // The leader's memory could not be read. A live move has not paused writes yet, so there is time to read its file back.
  const seedPath = getDataFilePath(check.ensemble.dataDir, check.seedName);
  requireNoProblems(
    await compareWrittenSnapshot(check.ensemble.server(leader).host, seedPath, check.expected),
  );
  return serversWithRecord;
}

/**
 * For a move by snapshot. A destination without a firewall rule is open as soon as it starts, so a client may have changed
 * the tree already. If the trees differ and a client has written, only what the servers loaded at their start is compared.
 * @returns the names of the servers whose whole tree was compared
 */
export async function requireSnapshotCopyTree(check: TreeCheck): Promise<readonly string[]> {
  try {
    return await requireUnchangedTree(check);
  } catch (error) {
    if (error instanceof Refusal && (await hasClientWrites(check))) return requireTreeBeforeWrites(check);
    throw error;
  }
}

/** Compares only the records of the given servers, which stay valid whatever clients have written since. */
export async function requireLoadedTrees(
  { seedName, expected }: TreeCheck,
  servers: readonly Server[],
): Promise<void> {
  const differencesByServer = await Promise.all(
    servers.map((server) => compareLoadedTree(server, seedName, { ...expected, hasChanged: true })),
  );
  requireNoProblems(differencesByServer.flatMap((differences) => differences ?? []));
}

async function requireUnchangedTree(check: TreeCheck): Promise<readonly string[]> {
  // In a move by snapshot, a record without ACLs is enough, because `try-seed.ts` has already compared the ACLs.
  const serversWithRecord = await requireEachServerMatches(check);
  if (serversWithRecord.length > 0) return serversWithRecord;

  const { leader, isRead, problems } = await compareServedTree(check.started, check.expected);
  requireNoProblems(problems);
  if (isRead) return [leader];
  check.log(`${leader} cannot be joined: its zxid and its count of znodes are all that was compared`);
  return [];
}

async function hasClientWrites({ started, expected: { zxid } }: TreeCheck): Promise<boolean> {
  const answers = await Promise.all(started.servers.map((server) => readServerWrites(server, { zxid })));
  return answers.some(({ state }) => state === "known");
}

async function requireTreeBeforeWrites(check: TreeCheck): Promise<readonly string[]> {
  const resynced = await listResyncedServers(check);
  const expected = { ...check.expected, hasChanged: true };
  const serversWithRecord = await requireEachServerMatches({ ...check, expected }, resynced);
  if (serversWithRecord.length === 0)
    check.log(
      "clients have written already: the checksums of the files and the zxid are all that was compared",
    );
  return serversWithRecord;
}

/**
 * Lists the servers that have lost the copied files, and have received their leader's tree instead. They have no record
 * of loading the copy, but their tree is the copy as long as a quorum has kept the files. Without such a quorum, no server
 * is listed, so that every server is compared.
 */
async function listResyncedServers({ ensemble, started, seedName }: TreeCheck): Promise<Server[]> {
  const answers = await askEach(started.servers, (server) => hasSeedFile(server, seedName));
  const seedHolders = selectConfirmed(answers);
  if (!ensemble.includesQuorum(seedHolders)) return [];
  return selectConfirmed(answers, (hasFile) => !hasFile);
}

/**
 * Compares each server's answer to `srvr`, and its record if it has one.
 * @param resynced the servers that have not loaded the copy, of which only `srvr` is compared
 * @returns the names of the servers that have a record
 */
async function requireEachServerMatches(
  { started, seedName, expected }: TreeCheck,
  resynced: readonly Server[] = [],
): Promise<string[]> {
  const compareServer = async (server: Server) => {
    const answer = await compareSrvrAnswer(server, expected);
    const hasLoadedCopy = answer.isServing && !resynced.some(({ name }) => name === server.name);
    const recordDifferences = hasLoadedCopy ? await compareLoadedTree(server, seedName, expected) : undefined;
    const problems = [...answer.problems, ...(recordDifferences ?? [])];
    return { name: server.name, hasRecord: recordDifferences !== undefined, problems };
  };
  const comparisons = await Promise.all(started.servers.map(compareServer));
  requireNoProblems(comparisons.flatMap(({ problems }) => problems));
  return comparisons.filter(({ hasRecord }) => hasRecord).map(({ name }) => name);
}
