/**
 * Compares each started server of the destination with the expected tree, and throws a Refusal if one differs.
 * `replica-tree.ts` and `snapshot-copy-tree.ts` build their proofs on this. A server offers up to two things to
 * compare:
 *
 * - Its answer to `srvr`, which has its number of znodes and its zxid.
 * - Its _record_ of the tree that it has loaded: a digest in its log, or a snapshot that it has written. Not every
 *   release leaves one.
 */
import { requireNoProblems, type Problem } from "../../../engine/errors";
import type { Ensemble, Server } from "../../server/ensemble";
import { compareLoadedTree, compareSrvrAnswer, type TreeExpectation } from "./loaded-tree";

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

export interface TreeProof {
  /** The names of the servers whose whole tree was compared. */
  readonly fullyCompared: readonly string[];
}

/**
 * Compares each server's answer to `srvr`, and its record if it has one.
 * @param resynced the servers that have received their leader's tree instead of loading the copy. Only their `srvr` is
 *   compared
 */
export async function requireEachServerMatches(
  check: TreeCheck,
  resynced: readonly Server[] = [],
): Promise<{ readonly serversWithRecord: readonly string[] }> {
  const comparisons = await Promise.all(
    check.started.servers.map((server) => compareServer(server, check, resynced)),
  );
  requireNoProblems(comparisons.flatMap(({ problems }) => problems));
  return { serversWithRecord: comparisons.filter(({ hasRecord }) => hasRecord).map(({ name }) => name) };
}

interface ServerComparison {
  readonly name: string;
  readonly hasRecord: boolean;
  readonly problems: readonly Problem[];
}

async function compareServer(
  server: Server,
  { seedName, expected }: TreeCheck,
  resynced: readonly Server[],
): Promise<ServerComparison> {
  const { name } = server;
  const answer = await compareSrvrAnswer(server, expected);
  const hasLoadedCopy = answer.isServing && !resynced.some((other) => other.name === name);
  if (!hasLoadedCopy) return { name, hasRecord: false, problems: answer.problems };

  const { hasRecord, problems } = await compareLoadedTree(server, seedName, expected);
  return { name, hasRecord, problems: [...answer.problems, ...problems] };
}

/**
 * Compares only the records of the given servers. A record describes the tree at the start, whatever clients have
 * written since.
 */
export async function requireLoadedTrees(
  { seedName, expected }: TreeCheck,
  servers: readonly Server[],
): Promise<void> {
  const expectedAtStart = { ...expected, ignoresLaterWrites: true };
  const comparisons = await Promise.all(
    servers.map((server) => compareLoadedTree(server, seedName, expectedAtStart)),
  );
  requireNoProblems(comparisons.flatMap(({ problems }) => problems));
}
