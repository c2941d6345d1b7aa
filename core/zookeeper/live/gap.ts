/**
 * Reads the transactions that a leader has forgotten from its log files, while it keeps writing them.
 *
 * A leader of 3.4 keeps 500 transactions in memory, which is less than a second of load. Its disk keeps them for hours.
 */
import { setTimeout as pause } from "node:timers/promises";
import { Refusal } from "../../engine/errors";
import type { Server } from "../ensemble";
import { drain } from "../files/drain";
import { parseFileName, showZxid } from "../files/file-name";
import { unread, walkLog, type LogVerdict } from "../files/log";
import { zxidIn } from "../files/txn";
import { counterOf, zxidOrder } from "../files/zxid-order";
import { listFiles, logsFrom } from "../snapshot/judge-files";
import type { LogPosition } from "../snapshot/walk-logs";

export interface Missing {
  /** The last transaction that is not missing. */
  readonly after: bigint;
  /**
   * The last transaction to read, which is committed. If undefined, reads to the end of the log of a stopped server.
   */
  readonly upTo?: bigint;
  /** Where to begin, from {@link placeOf}. @default the beginning of the log that may have the first one */
  readonly from?: LogPosition;
}

/** A leader may commit a transaction that other servers have synced a moment before its own log has it. */
const LATE_MS = 10_000;
const LOOK_EVERY_MS = 20;

/**
 * Reads the transactions after `after` up to `upTo`, in order.
 * @returns where reading stopped, if it went to the end of the log
 * @throws Refusal if the log does not have all of them
 */
export async function* readMissing(
  server: Server,
  { after, upTo, from }: Missing,
): AsyncGenerator<Buffer[], LogPosition | undefined, void> {
  const where = `${server.name}:${server.folders.log}/version-2`;
  let last = after;
  const batch: Buffer[] = [];
  const take = (payload: Buffer) => {
    const zxid = zxidIn(payload);
    if (zxid <= last || (upTo !== undefined && zxid > upTo)) return;
    if (zxidOrder(last, zxid) === "gap") throw lost(where, last, zxid);
    last = zxid;
    batch.push(payload);
  };
  const isDone = () => upTo !== undefined && last >= upTo;
  let current: LogVerdict | undefined = from && unread(from.log, from.bytes);
  let reached = { last, at: performance.now() };
  while (!isDone()) {
    for (const name of await logNames(server, current?.file ?? after)) {
      const begin = current?.file === name ? current : unread(name);
      const bytes = await server.host.readStream(`${server.folders.log}/version-2/${name}`, {
        start: begin.usedBytes,
        withoutPadding: true,
      });
      const walk = walkLog(begin, bytes as AsyncIterable<Buffer>, take);
      let step = await walk.next();
      for (; !step.done; step = await walk.next()) {
        if (batch.length > 0) yield batch.splice(0);
        if (isDone()) break;
      }
      if (batch.length > 0) yield batch.splice(0);
      if (!step.done) {
        await walk.return(undefined as never);
        return undefined;
      }
      current = step.value;
    }
    if (upTo === undefined) return current && { log: current.file, bytes: current.usedBytes };
    // `upTo` begins an epoch that has no transaction yet, so the log ends before it.
    if (isDone() || counterOf(upTo) === 0n) return undefined;
    if (last !== reached.last) reached = { last, at: performance.now() };
    if (performance.now() > reached.at + LATE_MS) throw late(where, last, upTo);
    await pause(LOOK_EVERY_MS);
  }
  return undefined;
}

/**
 * Finds a transaction in the log of a server that keeps writing it. So we need not search for the transactions after it
 * while everybody waits.
 * @returns undefined if it is not there
 */
export async function placeOf(server: Server, zxid: bigint): Promise<LogPosition | undefined> {
  let place: LogPosition | undefined;
  for (const name of await logNames(server, zxid - 1n)) {
    const path = `${server.folders.log}/version-2/${name}`;
    const bytes = await server.host.readStream(path, { withoutPadding: true });
    const walk = walkLog(unread(name), bytes as AsyncIterable<Buffer>, (payload, offset) => {
      if (zxidIn(payload) === zxid) place = { log: name, bytes: offset };
    });
    await drain(walk);
    if (place) return place;
  }
  return undefined;
}

/** The log that was read last and the later ones, or all logs that may have transactions after a zxid. */
async function logNames(
  { host, folders: { log: dataLogDir } }: Server,
  from: string | bigint,
): Promise<string[]> {
  const { logs } = await listFiles(host, { dataDir: dataLogDir, dataLogDir });
  if (typeof from === "bigint") {
    const oldest = parseFileName(logs[0]?.name ?? "")?.zxid ?? 0n;
    // Its first transaction may begin an epoch. Then nothing else would show that the end of the previous epoch is
    // missing.
    if (oldest > from + 1n) throw lost(`${host.name}:${dataLogDir}/version-2`, from, oldest);
    return logsFrom(logs, from);
  }
  const names = logs.map(({ name }) => name);
  return names.slice(Math.max(0, names.indexOf(from)));
}

function lost(where: string, after: bigint, found: bigint): Refusal {
  return new Refusal([
    {
      code: "live-log-gap",
      where,
      found: `${showZxid(found)} as the next transaction after ${showZxid(after)}`,
      expected: "a log without a gap",
      fix: "The server has deleted older logs. Begin again with a new snapshot.",
    },
  ]);
}

function late(where: string, last: bigint, upTo: bigint): Refusal {
  return new Refusal([
    {
      code: "live-log-late",
      where,
      found: `a log that ends at ${showZxid(last)}`,
      expected: `${showZxid(upTo)}, which the server has committed`,
      fix: "Check whether its disk is full or hangs, and whether dataLogDir is right.",
    },
  ]);
}
