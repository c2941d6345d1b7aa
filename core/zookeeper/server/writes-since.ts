/**
 * Answers "has a client written there?" for a server or an ensemble, from the transaction logs. The servers need not run.
 *
 * Every step that replaces or deletes data asks here first, and may proceed only if the answer is `absent`.
 */
import { formatSome, ifReachable } from "../../engine/errors";
import { ABSENT, ifKnown, known, unknown, type Fact } from "../../engine/fact";
import { zxidOf } from "../protocol/files/file-name";
import { changesAfter, type Since } from "./data/changes-after";
import { listFiles } from "./data/data-directory";
import type { Ensemble, Server } from "./ensemble";

/**
 * - `known`: the kinds of writes with their top-level znodes, such as `create /app`. Never empty, but possibly incomplete.
 * - `absent`: no client has written.
 * - `unknown`: no write was found, but one cannot be ruled out.
 */
export type Writes = Fact<readonly string[]>;

/** The servers to read, and how many servers of the whole ensemble acknowledge a write. */
type Members = Pick<Ensemble, "servers" | "quorum">;

const MAX_LISTED_WRITES = 5;

/** @param since undefined if it was not recorded, which makes the result `unknown` */
export function writesSince(members: Members, since: Since | undefined): Promise<Writes> {
  return collectWrites(members, (server) => readServerWrites(server, since));
}

/**
 * Like {@link writesSince}, for servers whose files do not all have the same starting point. Every acknowledged write is
 * in the logs of a quorum, so there is none if no server has one and fewer than a quorum are unreadable or unreachable.
 */
export async function collectWrites(
  { servers, quorum }: Members,
  read: (server: Server) => Promise<Writes>,
): Promise<Writes> {
  const answers = await Promise.all(servers.map((server) => ifReachable(read(server))));
  const writes = [...new Set(answers.flatMap((answer) => ifKnown(answer) ?? []))];
  if (writes.length > 0) return known(writes);
  const undecided = answers.filter((answer) => answer?.state !== "absent");
  return undecided.length < quorum ? ABSENT : unknown("too few readable logs");
}

/** @throws HostUnreachable */
export async function readServerWrites(
  { host, ensemble }: Server,
  since: Since | undefined,
): Promise<Writes> {
  const writes = await changesAfter(host, ensemble, since);
  if (!writes) return unknown("logs that are incomplete or damaged");
  return writes.length > 0 ? known(writes) : ABSENT;
}

/**
 * Reads the writes on a server that replicates live, other than the relay's. Only a firewall rule keeps clients out of
 * such a server, and somebody may have removed it. From the cutover on, `undo-guard.ts` does the checking.
 *
 * @param seedZxid the zxid that the server began with, in decimal. @default that of its oldest snapshot
 * @throws HostUnreachable
 */
export async function readReplicaWrites(server: Server, seedZxid?: string): Promise<Writes> {
  return readServerWrites(server, { zxid: seedZxid ?? (await findSeedZxid(server)), follows: true });
}

/** `create /app, setData /clickhouse and 3 more` */
export function formatChanges(writes: readonly string[]): string {
  return formatSome(writes, MAX_LISTED_WRITES);
}

async function findSeedZxid({ host, ensemble }: Server): Promise<string> {
  const [oldest] = (await listFiles(host, ensemble)).snapshots;
  // A server that has no snapshot may still have been started, on an empty tree.
  return oldest ? String(zxidOf(oldest.name)) : "0";
}
