/**
 * Measures the source's write rate and the speed of the link to the hosts, since all relayed data passes through this
 * process.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { Problem } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { dataFilePath } from "../server/data/data-directory";
import type { Server } from "../server/ensemble";
import { zxidOf } from "../protocol/files/file-name";
import { judgeLog } from "../protocol/files/log";
import { epochOf } from "../protocol/files/zxid-order";
import type { SeenServer } from "../observation/observe";
import { MAX_PENDING } from "./submission";
import { Readable } from "node:stream";

/** Transactions and bytes per second. */
export interface Writes {
  readonly transactions: number;
  readonly bytes: number;
}

export interface Link {
  /** The throughput of the slower direction. */
  readonly bytesPerSecond: number;
  readonly roundTripSeconds: number;
}

/** Below this rate, a source counts as idle, because any link keeps up with it. */
const BUSY = 200;
const SAMPLE_BYTES = 256 * 1024;

/** @returns undefined if the source is idle */
export async function measureWrites(leader: Server, { logs }: SeenServer): Promise<Writes | undefined> {
  if ((await rateOf(leader, 200)) < BUSY) return undefined;
  const transactions = await rateOf(leader, 1_000);
  const [newest] = [...logs].sort((a, b) => (zxidOf(a.name) > zxidOf(b.name) ? -1 : 1));
  if (!newest || transactions < BUSY) return undefined;
  const head = await leader.host.readRange(dataFilePath(leader.folders.log, newest.name), {
    start: 0,
    length: SAMPLE_BYTES,
  });
  const { records, usedBytes } = await judgeLog(newest.name, Readable.from(head ? [head] : []));
  return { transactions, bytes: transactions * (records > 0 ? usedBytes / records : SAMPLE_BYTES) };
}

async function rateOf(leader: Server, ms: number): Promise<number> {
  const [began, before] = [performance.now(), await leader.status()];
  await pause(ms);
  const [ended, after] = [performance.now(), await leader.status()];
  // No rate can be measured across an election, and the election is reported by other checks.
  if (before.kind !== "serving" || after.kind !== "serving" || epochOf(before.zxid) !== epochOf(after.zxid))
    return 0;
  return (1000 * Number(after.zxid - before.zxid)) / (ended - began);
}

const PROBE_BYTES = 2 * 1024 * 1024;
const PATIENT = { timeoutMs: 120_000 };

/** Measures the link from the old host to this machine, and from this machine to the new host. */
export async function measureLink(from: Server, to: Host): Promise<Link> {
  const empty = await secondsOf(() => from.host.run(["true"]));
  const down = await secondsOf(() =>
    from.host.run(["head", "-c", String(PROBE_BYTES), "/dev/zero"], PATIENT),
  );
  const up = await secondsOf(() => to.run(["wc", "-c"], { ...PATIENT, stdin: Buffer.alloc(PROBE_BYTES) }));
  const slower = Math.max(down, up);
  return {
    bytesPerSecond: PROBE_BYTES / Math.max(slower - empty, slower / 2),
    // Running a program takes two round trips.
    roundTripSeconds: empty / 2,
  };
}

async function secondsOf(act: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await act();
  return (performance.now() - began) / 1000;
}

/** The problem contains no measured figures, because a reviewed plan must have the same text when it is run. */
export function checkCatchesUp(where: string, writes: Writes, link: Link): Problem[] {
  if (writes.bytes < link.bytesPerSecond && writes.transactions < MAX_PENDING / link.roundTripSeconds)
    return [];
  return [
    {
      code: "live-cannot-catch-up",
      where,
      found: "more writes than the link between this machine and the hosts carries",
      expected: "for strategy live, a link that is faster than the source's log grows",
      fix: "Run Pulumi on a machine near the hosts, or when less is written. Or use strategy snapshot.",
    },
  ];
}
