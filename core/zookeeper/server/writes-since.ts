/**
 * Determines from the transaction logs whether a client has written to a server or an ensemble. The servers need not
 * run.
 *
 * Every step that replaces or deletes data checks this first, and may proceed only if the result is `absent`.
 */
import { askEach, assumeIfUnknown, RETHROW_FAILED } from "../../engine/ask";
import { formatTruncatedList } from "../../engine/errors";
import { ABSENT, getKnownValue, knownFact, unknownFact, type Fact } from "../../engine/fact";
import { parseFileZxid } from "../protocol/files/file-name";
import { listServerFiles } from "./data/data-directory";
import { searchWritesAfter, type WriteBaseline } from "./data/logged-writes";
import type { Ensemble, Server } from "./ensemble";

/**
 * The clients' writes that were found in the logs.
 *
 * - `known`: the kinds of writes with their top-level znodes, such as `create /app`. Never empty, but possibly
 *   incomplete.
 * - `absent`: no client has written.
 * - `unknown`: no write was found, but one cannot be ruled out.
 */
export type Writes = Fact<readonly string[]>;

/** The servers to read, and the quorum size of their whole ensemble. Members in `lost` count as unreadable voters. */
type Members = Pick<Ensemble, "servers" | "quorum"> & Partial<Pick<Ensemble, "lost">>;

const MAX_LISTED_WRITES = 5;

/** The result for a server whose host could not be asked. */
const UNREACHABLE: Writes = unknownFact("an unreachable host");

/**
 * Reads the clients' writes after `since` from the logs of all given servers.
 * @param since the baseline, or undefined if none was recorded, which makes the result `unknown`
 */
export function readWritesSince(members: Members, since: WriteBaseline | undefined): Promise<Writes> {
  return collectWrites(members, (server) => readServerWrites(server, since));
}

/**
 * Like {@link readWritesSince}, for servers with different baselines. Every acknowledged write is in the logs of a
 * quorum, so the result is `absent` if no server has a write and fewer than a quorum of voters are unreadable or unreachable.
 */
export async function collectWrites(
  { servers, quorum, lost = [] }: Members,
  read: (server: Server) => Promise<Writes>,
): Promise<Writes> {
  const answers = await askEach(servers, read, RETHROW_FAILED);
  const results = answers.map(([server, answer]) => ({
    server,
    writes: assumeIfUnknown(answer, UNREACHABLE),
  }));

  const foundWrites = results.flatMap(({ writes }) => getKnownValue(writes) ?? []);
  if (foundWrites.length > 0) return knownFact([...new Set(foundWrites)]);

  const unreadableVoters = results.filter(
    ({ server, writes }) => !server.observer && writes.state !== "absent",
  );
  const unreadableVoterCount = unreadableVoters.length + lost.length;
  return unreadableVoterCount < quorum ? ABSENT : unknownFact("too few readable logs");
}

/**
 * Like {@link readWritesSince}, for a single server.
 * @throws HostUnreachable
 */
export async function readServerWrites(
  { host, ensemble }: Server,
  since: WriteBaseline | undefined,
): Promise<Writes> {
  const search = await searchWritesAfter(host, ensemble, since);
  if (search.kind === "unknown") return unknownFact("logs that are incomplete or damaged");
  return search.kind === "found" ? knownFact(search.examples) : ABSENT;
}

/**
 * Reads the clients' writes on a server that receives a live copy, leaving out the writes that were replicated to it.
 * Only a firewall rule keeps clients out of such a server, and the rule may have been removed. From the cutover on,
 * `undo-guard.ts` makes this check instead.
 *
 * @param seedZxid the zxid of the snapshot that the server began with, in decimal. @default that of its oldest snapshot
 * @throws HostUnreachable
 */
export async function readClientWritesOnReplica(server: Server, seedZxid?: string): Promise<Writes> {
  const zxid = seedZxid ?? String(await findSeedZxid(server));
  return readServerWrites(server, { zxid, isReplicating: true });
}

/** Derives from the server's snapshots the zxid with which its copy of the data began. */
async function findSeedZxid({ host, ensemble }: Server): Promise<bigint> {
  const { snapshots, logs } = await listServerFiles(host, ensemble);
  const [oldest, secondOldest] = snapshots.map(({ name }) => parseFileZxid(name));
  // A server without a snapshot may still have been started, on an empty tree. All of its logs must be read.
  if (oldest === undefined) return 0n;
  if (oldest !== 0n || secondOldest === undefined) return oldest;
  // A server that has lost its files writes an empty snapshot with zxid 0, and then receives its leader's snapshot. If
  // it has logged nothing before that second snapshot, its data begins there.
  const hasEarlierLog = logs.some(({ name }) => parseFileZxid(name) <= secondOldest);
  return hasEarlierLog ? 0n : secondOldest;
}

/** Formats writes for a message: `create /app, setData /clickhouse and 3 more`. */
export function formatWriteList(writes: readonly string[]): string {
  return formatTruncatedList(writes, MAX_LISTED_WRITES);
}
