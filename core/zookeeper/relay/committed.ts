/**
 * Reads what an ensemble commits from its transaction logs, over SSH. Nothing joins its quorum, so it may be a standalone
 * server, or ask its members for a login. The logs are the buffer: we read no faster than the caller takes.
 *
 * `srvr` says how far a server has committed. We read the leader's log up to there. If that has a gap, another server's
 * log may have the transactions.
 */
import { setTimeout as pause } from "node:timers/promises";
import { HostUnreachable, ifReachable, Refusal } from "../../engine/errors";
import type { Server } from "../server/ensemble";
import { BrokenFile } from "../protocol/files/broken-file";
import type { LogPosition } from "../server/data/walk-logs";
import { isLead } from "../protocol/srvr";
import { LogReader } from "./log-reader";
import { Ahead } from "./observer";

/** Milliseconds between two looks. Servers of 3.4 log each `srvr`, so we ask often only before the cutover. */
const LOOK_EVERY_MS = { usually: 250, hurried: 25 };
/** A leader logs a transaction a moment before it commits it. So a copy of its log may be ahead of it for this long. */
const AHEAD_MS = 10_000;

/** Where a server's log has a transaction that was read already. */
export interface Bookmark extends LogPosition {
  readonly server: string;
}

interface Serving {
  readonly server: Server;
  readonly zxid: bigint;
  readonly leads: boolean;
}

export class Committed {
  /** The last transaction that a leader has reported. Undefined until one has all that was read. */
  newest: bigint | undefined;
  /** Set this when the cutover is near. */
  isHurried = false;
  private reader: LogReader | undefined;
  /** Why the logs of these servers do not go on from here. */
  private readonly gaps = new Map<Server, Error>();
  private aheadSince: number | undefined;

  constructor(
    private readonly servers: readonly Server[],
    private readonly after: bigint,
    private readonly bookmark?: Bookmark,
  ) {}

  /** Where the log that was read last ends. */
  get position(): LogPosition | undefined {
    return this.reader?.position;
  }

  /** Every committed transaction, once and in order. @throws Refusal if no server has the next one */
  async *transactions(signal: AbortSignal): AsyncGenerator<Buffer[], void, void> {
    while (!signal.aborted) {
      const next = performance.now() + LOOK_EVERY_MS[this.isHurried ? "hurried" : "usually"];
      const from = await untilAborted(this.choose(), signal);
      if (from) yield* this.readFrom(from, signal);
      const left = next - performance.now();
      if (left > 0) await untilAborted(pause(left), signal);
    }
  }

  /** What follows in the log of the server that was stopped last. Call this after {@link transactions} has ended. */
  rest(leader: Server): AsyncGenerator<Buffer[], void, void> {
    return this.readerOf(leader).rest();
  }

  private get last(): bigint {
    return this.reader?.last ?? this.after;
  }

  /** Ends when it is time to ask again, so that {@link newest} stays true while we are far behind. */
  private async *readFrom(
    { server, zxid }: Serving,
    signal: AbortSignal,
  ): AsyncGenerator<Buffer[], void, void> {
    const until = performance.now() + LOOK_EVERY_MS.usually;
    try {
      for await (const transactions of this.readerOf(server).upTo(zxid, signal)) {
        yield transactions;
        if (performance.now() > until) return;
      }
      this.gaps.clear();
    } catch (error) {
      if (error instanceof Refusal || error instanceof BrokenFile) this.gaps.set(server, error);
      else if (!(error instanceof HostUnreachable)) throw error;
    }
  }

  private readerOf(server: Server): LogReader {
    if (this.reader?.server.name === server.name) return this.reader;
    const known = this.bookmark?.server === server.name ? this.bookmark : undefined;
    return (this.reader = new LogReader(server, this.last, known));
  }

  /** @returns undefined while no server leads */
  private async choose(): Promise<Serving | undefined> {
    const current = this.gaps.size === 0 ? this.reader?.server : undefined;
    const [same] = current ? await askAll([current]) : [];
    const serving = same?.leads ? [same] : await askAll(this.servers);
    // A leader that was cut off says that it leads until it notices. The real one has the higher zxid.
    const [leader] = serving.filter(({ leads }) => leads).sort((a, b) => (a.zxid > b.zxid ? -1 : 1));
    if (!leader || this.isAheadOf(leader)) return undefined;
    this.newest = leader.zxid;
    const gap = this.gaps.get(leader.server);
    if (!gap) return leader;
    const other = serving.find(({ server, zxid }) => !this.gaps.has(server) && zxid > this.last);
    if (!other) throw gap;
    return other;
  }

  private isAheadOf({ server, zxid }: Serving): boolean {
    this.aheadSince = zxid < this.last ? (this.aheadSince ?? performance.now()) : undefined;
    if (this.aheadSince === undefined) return false;
    if (performance.now() > this.aheadSince + AHEAD_MS) throw new Ahead(server.name, this.last, zxid);
    return true;
  }
}

async function askAll(servers: readonly Server[]): Promise<Serving[]> {
  const each = await Promise.all(
    servers.map(async (server) => {
      const answer = await ifReachable(server.status({ quick: true }));
      if (answer?.kind !== "serving" || answer.mode === "read-only") return [];
      return { server, zxid: answer.zxid, leads: isLead(answer.mode) };
    }),
  );
  return each.flat();
}

/** @returns undefined as soon as the signal is aborted */
function untilAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const giveUp = () => resolve(undefined);
    if (signal.aborted) giveUp();
    signal.addEventListener("abort", giveUp);
    void work.then(resolve, reject).finally(() => signal.removeEventListener("abort", giveUp));
  });
}
