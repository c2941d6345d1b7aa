/**
 * Clients of a lab's Pegasus cluster, which measure what users would notice. They read and write every partition of
 * every table again and again, and ask a meta whether a table could be created.
 *
 * The real client retries within its timeout, whereas these clients record every failed request. Like the real client,
 * they cache the primary of each partition and query a meta again when a primary refuses.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { HostSpec } from "../layout";
import { askLeader, view } from "../pegasus-hosts";
import { until } from "../wait";
import { call } from "./server/protocol";

const EVERY_MS = 500;
/** Timeout of one request. A running server answers within milliseconds. */
const TIMEOUT_MS = 2_000;

/** What the clients noticed since they started. */
export interface Felt {
  readonly requests: number;
  /** Such as `write of 3.1: ERR_INVALID_STATE, 2 times`. */
  readonly failed: readonly string[];
  /** Longest time in which reads or writes of a partition failed. */
  readonly stoppedMs: number;
  /** Longest time in which no table could be created. */
  readonly noTablesMs: number;
  /** Partitions that lost an acknowledged write. */
  readonly lost: readonly string[];
}

interface Partition {
  readonly gpid: string;
  /** Address of the partition's primary replica. */
  primary: string | undefined;
  written: number;
  acknowledged: number;
}

export class PegasusClients {
  private partitions: Partition[] = [];
  private requests = 0;
  private readonly failed = new Map<string, number>();
  private readonly lost = new Set<string>();
  private readonly served = new Gaps();
  private readonly creating = new Gaps();
  private readonly ending = new AbortController();
  private working: Promise<unknown> = Promise.resolve();

  private constructor(private readonly metas: readonly HostSpec[]) {}

  /**
   * Runs the clients for the duration of `action`.
   * @param metas the meta servers of a healthy cluster
   * @returns the impact on the clients, and the result of `action` as `value`
   */
  static async during<T>(
    metas: readonly HostSpec[],
    act: () => Promise<T>,
  ): Promise<Felt & { readonly value: T }> {
    const clients = await PegasusClients.start(metas);
    const acting = act();
    await acting.catch(() => undefined);
    const felt = await clients.stop();
    return { ...felt, value: await acting };
  }

  private static async start(metas: readonly HostSpec[]): Promise<PegasusClients> {
    const clients = new PegasusClients(metas);
    await until("every partition is served", () => clients.notServed());
    clients.working = Promise.all([
      clients.again(() => clients.askAll()),
      clients.again(() => clients.askForTable()),
    ]);
    return clients;
  }

  /** A replica server that has just started serves only after the leading meta has told it its role. */
  private async notServed(): Promise<string | undefined> {
    await this.findPrimaries();
    const reads = this.partitions.map(async ({ gpid, primary = "nobody:1" }) => {
      const { err } = await call(primary, "read", { gpid, key: "clients" }, TIMEOUT_MS);
      return err === "ERR_OK" ? undefined : `${gpid}: ${err}`;
    });
    return (await Promise.all(reads)).find((refused) => refused !== undefined);
  }

  private async stop(): Promise<Felt> {
    this.ending.abort();
    await this.working;
    return {
      requests: this.requests,
      failed: [...this.failed].map(([what, times]) => `${what}, ${times} times`),
      stoppedMs: this.served.longest(),
      noTablesMs: this.creating.longest(),
      lost: [...this.lost],
    };
  }

  private async again(round: () => Promise<void>): Promise<void> {
    while (!this.ending.signal.aborted) {
      await round();
      await pause(EVERY_MS);
    }
  }

  private async askAll(): Promise<void> {
    const served = await Promise.all(this.partitions.map((one) => this.ask(one)));
    if (served.includes(false)) await this.findPrimaries().catch(() => undefined);
  }

  /** Reads the value that was written last, and writes the next one. */
  private async ask(partition: Partition): Promise<boolean> {
    const { gpid, primary = "nobody:1" } = partition;
    const read = await call(primary, "read", { gpid, key: "clients" }, TIMEOUT_MS);
    const isRead = this.note(gpid, "read", read.err);
    if (isRead && Number(read.value ?? 0) < partition.acknowledged) this.lost.add(gpid);
    const value = String(++partition.written);
    const write = await call(primary, "write", { gpid, key: "clients", value }, TIMEOUT_MS);
    const isWritten = this.note(gpid, "write", write.err);
    if (isWritten) partition.acknowledged = partition.written;
    if (isRead && isWritten) this.served.end(gpid);
    return isRead && isWritten;
  }

  private note(gpid: string, what: "read" | "write", err: string): boolean {
    this.requests++;
    if (err === "ERR_OK") return true;
    const failure = `${what} of ${gpid}: ${err}`;
    this.failed.set(failure, (this.failed.get(failure) ?? 0) + 1);
    this.served.begin(gpid);
    return false;
  }

  /**
   * Checks that tables can be created, by requesting a table that exists: the leader only answers ERR_APP_EXIST in a
   * state in which it could create a new table.
   */
  private async askForTable(): Promise<void> {
    const table = { name: "stat", partitions: 4, replicas: 3 };
    const err = await askLeader(this.metas, "create-app", table).then(
      (reply) => reply.err,
      () => "no meta leads",
    );
    if (err === "ERR_APP_EXIST") this.creating.end("tables");
    else this.creating.begin("tables");
  }

  private async findPrimaries(): Promise<void> {
    const { apps = [], nodes = [] } = (await view(this.metas)).view ?? {};
    const tables = apps.filter(({ status }) => status === "AVAILABLE");
    // After a recovery, a partition may know its primary only by host name, which does not resolve here.
    const addresses = new Map(nodes.map(({ name, ip }) => [name, ip]));
    const known = new Map(this.partitions.map((one) => [one.gpid, one]));
    this.partitions = tables
      .flatMap(({ partitions }) => partitions)
      .map(({ pid: gpid, primary }) => {
        const { written, acknowledged } = known.get(gpid) ?? { written: 0, acknowledged: 0 };
        return { gpid, primary: primary && addresses.get(primary.name), written, acknowledged };
      });
  }
}

/** Measures the time between a first failure and the next success, for each partition or for the creation of tables. */
class Gaps {
  private readonly open = new Map<string, number>();
  private closed = 0;

  begin(who: string): void {
    if (!this.open.has(who)) this.open.set(who, performance.now());
  }

  end(who: string): void {
    const since = this.open.get(who);
    if (since === undefined) return;
    this.closed = Math.max(this.closed, performance.now() - since);
    this.open.delete(who);
  }

  /** A gap that has not ended counts until now. */
  longest(): number {
    return Math.max(this.closed, ...[...this.open.values()].map((since) => performance.now() - since));
  }
}
