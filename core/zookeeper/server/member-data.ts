/**
 * Observes how much data a member of an ensemble has, from the names of its files and its answer to `srvr`. `start-order.ts` and
 * `start-checks.ts` decide from this how a stopped ensemble may be started.
 */
import { parseFileName } from "../protocol/files/file-name";
import { getZxidCounter, maxZxid } from "../protocol/files/zxid-order";
import { hasLeader, isProcessUp, type SrvrAnswer } from "../protocol/srvr";
import { listServerFiles, type NamedFile } from "./data/data-directory";
import type { Server } from "./ensemble";

export interface MemberData {
  readonly name: string;
  /** Whether the member has a transaction log, the only record of the writes since its last snapshot. */
  readonly hasLog: boolean;
  /**
   * The highest zxid in the member's file names, which is a lower bound on its last zxid. Undefined if it has no files.
   */
  readonly fileZxid?: bigint;
  /** The member's last zxid, if it is a leader or follower. */
  readonly servingZxid?: bigint;
  readonly isRunning: boolean;
}

/** The zxid that the first leader of an ensemble starts from. An ensemble at this zxid has never been written to. */
export const FIRST_EPOCH_ZXID = 1n << 32n;

/** @throws HostUnreachable */
export async function observeMemberData(server: Server): Promise<MemberData> {
  const [files, answer] = await Promise.all([listServerFiles(server.host, server.ensemble), server.status()]);
  return toMemberData(server.name, { ...files, answer });
}

interface MemberFiles {
  readonly snapshots: readonly NamedFile[];
  readonly logs: readonly NamedFile[];
}

export function toMemberData(name: string, seen: MemberFiles & { readonly answer: SrvrAnswer }): MemberData {
  const { answer } = seen;
  return {
    name,
    hasLog: parseFileNames(seen).some(({ kind }) => kind === "log"),
    fileZxid: findHighestFileZxid(seen),
    servingZxid: answer.kind === "serving" && hasLeader({ answer }) ? answer.zxid : undefined,
    isRunning: isProcessUp({ answer }),
  };
}

/** Returns undefined if there are no files. */
export function findHighestFileZxid(files: MemberFiles): bigint | undefined {
  const zxids = parseFileNames(files).map(({ zxid }) => zxid);
  return zxids.length > 0 ? maxZxid(zxids) : undefined;
}

function parseFileNames({ snapshots, logs }: MemberFiles) {
  return [...snapshots, ...logs].flatMap((file) => parseFileName(file.name) ?? []);
}

/**
 * Whether the member can be relied on to have every write that it has acknowledged. That is so if it has a transaction log, or
 * serves.
 *
 * @param expectedZxid a transaction that the ensemble is known to have reached. If it is given, a snapshot that reaches this zxid
 *   is enough. If it shows that nothing was ever written, there is nothing to miss, and a member without files passes too.
 */
export function hasAcknowledgedWrites(
  { hasLog, fileZxid = 0n, servingZxid }: MemberData,
  expectedZxid?: bigint,
): boolean {
  if (hasLog || servingZxid !== undefined) return true;
  if (expectedZxid === undefined) return false;
  const wasNeverWritten = expectedZxid <= FIRST_EPOCH_ZXID;
  return wasNeverWritten || fileZxid >= expectedZxid;
}

/** Explains why a member fails {@link hasAcknowledgedWrites}. */
export function describeMissingData({ fileZxid = 0n }: MemberData): string {
  return fileZxid === 0n ? "has no data" : "has a snapshot but no transaction log";
}

/**
 * Whether the member's files show any transaction, which means that a client has written or opened a session. They need not have
 * all of them. A zxid whose counter is 0 only marks the beginning of an epoch.
 */
export function hasTransactions({ hasLog, fileZxid = 0n }: MemberData): boolean {
  return hasLog || getZxidCounter(fileZxid) > 0n;
}

/** An interrupted copy may leave nothing but a snapshot that is named after the beginning of a later epoch. It holds data too. */
export function hasTransactionsOrPartialCopy(member: MemberData): boolean {
  const { fileZxid = 0n } = member;
  return hasTransactions(member) || fileZxid > FIRST_EPOCH_ZXID;
}
