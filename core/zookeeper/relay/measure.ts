/**
 * Measures the source's write rate and the speed of the link to the hosts, since all relayed data passes through this
 * process.
 */
import { Readable } from "node:stream";
import { setTimeout as pause } from "node:timers/promises";
import type { Problem } from "../../engine/errors";
import type { Host } from "../../host/contract";
import type { ObservedServer } from "../observation/observe";
import { parseFileZxid } from "../protocol/files/file-name";
import { validateLog } from "../protocol/files/log";
import { getEpoch } from "../protocol/files/zxid-order";
import { getDataFilePath } from "../server/data/data-directory";
import type { Server } from "../server/ensemble";
import { MAX_PENDING_REQUESTS } from "./txn-applier";

/** Transactions and bytes per second. */
export interface WriteRate {
  readonly transactions: number;
  readonly bytes: number;
}

export interface LinkSpeed {
  /** The throughput of the slower direction. */
  readonly bytesPerSecond: number;
  readonly roundTripSeconds: number;
}

/** Below this rate, a source counts as idle, because any link keeps up with it. */
const BUSY_TXNS_PER_SECOND = 200;
const SAMPLE_BYTES = 256 * 1024;

/**
 * Samples the leader's write rate.
 * @returns undefined if the source is idle
 */
export async function measureWriteRate(
  leader: Server,
  { logs }: ObservedServer,
): Promise<WriteRate | undefined> {
  if ((await measureTxnRate(leader, 200)) < BUSY_TXNS_PER_SECOND) return undefined;
  const transactions = await measureTxnRate(leader, 1_000);
  const [newest] = [...logs].sort((a, b) => (parseFileZxid(a.name) > parseFileZxid(b.name) ? -1 : 1));
  if (!newest || transactions < BUSY_TXNS_PER_SECOND) return undefined;
  const head = await leader.host.readRange(getDataFilePath(leader.ensemble.dataLogDir, newest.name), {
    start: 0,
    length: SAMPLE_BYTES,
  });
  const { records, usedBytes } = await validateLog(newest.name, Readable.from(head ? [head] : []));
  return { transactions, bytes: transactions * (records > 0 ? usedBytes / records : SAMPLE_BYTES) };
}

async function measureTxnRate(leader: Server, ms: number): Promise<number> {
  const [began, before] = [performance.now(), await leader.status()];
  await pause(ms);
  const [ended, after] = [performance.now(), await leader.status()];
  // No rate can be measured across an election, and the election is reported by other checks.
  if (before.kind !== "serving" || after.kind !== "serving" || getEpoch(before.zxid) !== getEpoch(after.zxid))
    return 0;
  return (1000 * Number(after.zxid - before.zxid)) / (ended - began);
}

const PROBE_BYTES = 2 * 1024 * 1024;
const PROBE_OPTIONS = { timeoutMs: 120_000 };

/** Measures the link from the old host to this machine, and from this machine to the new host. */
export async function measureLinkSpeed(from: Server, to: Host): Promise<LinkSpeed> {
  const empty = await measureSeconds(() => from.host.run(["true"]));
  const down = await measureSeconds(() =>
    from.host.run(["head", "-c", String(PROBE_BYTES), "/dev/zero"], PROBE_OPTIONS),
  );
  const up = await measureSeconds(() =>
    to.run(["wc", "-c"], { ...PROBE_OPTIONS, stdin: Buffer.alloc(PROBE_BYTES) }),
  );
  const slower = Math.max(down, up);
  return {
    bytesPerSecond: PROBE_BYTES / Math.max(slower - empty, slower / 2),
    // Halve the time of the empty command, because running a program takes two round trips.
    roundTripSeconds: empty / 2,
  };
}

async function measureSeconds(action: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await action();
  return (performance.now() - began) / 1000;
}

/**
 * Reports a problem if the source is written to faster than the link can carry. The problem contains no measured
 * figures, because a reviewed plan must have the same text when it is run.
 */
export function checkRelayCanCatchUp(where: string, writes: WriteRate, link: LinkSpeed): Problem[] {
  if (
    writes.bytes < link.bytesPerSecond &&
    writes.transactions < MAX_PENDING_REQUESTS / link.roundTripSeconds
  )
    return [];
  return [
    {
      code: "live-cannot-catch-up",
      where,
      message:
        "clients write more data than the connection between this machine and the hosts can carry. " +
        "A live move relays every write through this machine, and would never catch up.",
      fix: "Run Pulumi on a machine near the hosts, or at a time when clients write less. Or set strategy: snapshot on the migration, which pauses writes while it copies the data.",
    },
  ];
}
