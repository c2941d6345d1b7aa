/**
 * Clients of a lab's Pegasus cluster, which measure what users would notice. They read and write every partition of
 * every table again and again, and ask a meta whether a table could be created.
 *
 * The real client retries within its timeout, whereas these clients record every failed request. Like the real client,
 * they cache the primary of each partition and query a meta again when a primary refuses.
 */
import { setTimeout as pause } from "node:timers/promises";
import type { HostSpec } from "../layout";
import { callLeadingMeta, queryClusterView } from "../pegasus-hosts";
import { pollUntil } from "../wait";
import { callServer } from "./server/protocol";

const ROUND_INTERVAL_MS = 500;
/** Timeout of one request. A running server answers within milliseconds. */
const TIMEOUT_MS = 2_000;

/** What the clients noticed since they started. */
export interface ClientImpact {
  readonly requests: number;
  /** One line for each kind of failed request, such as `write of 3.1: ERR_INVALID_STATE, 2 times`. */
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
  private readonly served = new OutageTracker();
  private readonly creating = new OutageTracker();
  private readonly ending = new AbortController();
  private working: Promise<unknown> = Promise.resolve();

  private constructor(private readonly metas: readonly HostSpec[]) {}

  /**
   * Runs the clients for the duration of `action`.
   * @param metas the meta servers of a healthy cluster
   * @returns the impact on the clients, and the result of `action` as `value`
   */
  static async measureClientImpact<T>(
    metas: readonly HostSpec[],
    action: () => Promise<T>,
  ): Promise<ClientImpact & { readonly value: T }> {
    const clients = await PegasusClients.start(metas);
    const acting = action();
    await acting.catch(() => undefined);
    const impact = await clients.stop();
    return { ...impact, value: await acting };
  }

  private static async start(metas: readonly HostSpec[]): Promise<PegasusClients> {
    const clients = new PegasusClients(metas);
    await pollUntil("every partition is served", () => clients.findUnservedPartition());
    clients.working = Promise.all([
      clients.repeatUntilStopped(() => clients.probeAllPartitions()),
      clients.repeatUntilStopped(() => clients.probeTableCreation()),
    ]);
    return clients;
  }

  /**
   * Describes a partition that cannot be read yet, if any. A replica server serves only once the meta has assigned its
   * role.
   */
  private async findUnservedPartition(): Promise<string | undefined> {
    await this.refreshPrimaries();
    const reads = this.partitions.map(async ({ gpid, primary = "nobody:1" }) => {
      const { err } = await callServer(primary, "read", { gpid, key: "clients" }, TIMEOUT_MS);
      return err === "ERR_OK" ? undefined : `${gpid}: ${err}`;
    });
    return (await Promise.all(reads)).find((refused) => refused !== undefined);
  }

  private async stop(): Promise<ClientImpact> {
    this.ending.abort();
    await this.working;
    return {
      requests: this.requests,
      failed: [...this.failed].map(([what, times]) => `${what}, ${times} times`),
      stoppedMs: this.served.getLongestMs(),
      noTablesMs: this.creating.getLongestMs(),
      lost: [...this.lost],
    };
  }

  private async repeatUntilStopped(round: () => Promise<void>): Promise<void> {
    while (!this.ending.signal.aborted) {
      await round();
      await pause(ROUND_INTERVAL_MS);
    }
  }

  private async probeAllPartitions(): Promise<void> {
    const served = await Promise.all(this.partitions.map((partition) => this.probePartition(partition)));
    if (served.includes(false)) await this.refreshPrimaries().catch(() => undefined);
  }

  /** Reads the value that was written last, and writes the next one. */
  private async probePartition(partition: Partition): Promise<boolean> {
    const { gpid, primary = "nobody:1" } = partition;
    const read = await callServer(primary, "read", { gpid, key: "clients" }, TIMEOUT_MS);
    const isRead = this.recordResult(gpid, "read", read.err);
    if (isRead && Number(read.value ?? 0) < partition.acknowledged) this.lost.add(gpid);
    const value = String(++partition.written);
    const write = await callServer(primary, "write", { gpid, key: "clients", value }, TIMEOUT_MS);
    const isWritten = this.recordResult(gpid, "write", write.err);
    if (isWritten) partition.acknowledged = partition.written;
    if (isRead && isWritten) this.served.end(gpid);
    return isRead && isWritten;
  }

  private recordResult(gpid: string, what: "read" | "write", err: string): boolean {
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
  private async probeTableCreation(): Promise<void> {
    const table = { name: "stat", partitions: 4, replicas: 3 };
    const err = await callLeadingMeta(this.metas, "create-app", table).then(
      (reply) => reply.err,
      () => "no meta leads",
    );
    if (err === "ERR_APP_EXIST") this.creating.end("tables");
    else this.creating.begin("tables");
  }

  private async refreshPrimaries(): Promise<void> {
    const { apps = [], nodes = [] } = (await queryClusterView(this.metas)).view ?? {};
    const tables = apps.filter(({ status }) => status === "AVAILABLE");
    // A recovering meta lists no tables. Forgetting the partitions would end all requests, and the outage never would.
    if (tables.length === 0) return;
    // Map host names to IP addresses: after a recovery, a primary may be known only by a name that this machine cannot
    // resolve.
    const addresses = new Map(nodes.map(({ name, ip }) => [name, ip]));
    const known = new Map(this.partitions.map((partition) => [partition.gpid, partition]));
    this.partitions = tables
      .flatMap(({ partitions }) => partitions)
      .map(({ pid: gpid, primary }) => {
        const { written, acknowledged } = known.get(gpid) ?? { written: 0, acknowledged: 0 };
        return { gpid, primary: primary && addresses.get(primary.name), written, acknowledged };
      });
  }
}

/** Measures the time between a first failure and the next success, for each partition or for the creation of tables. */
class OutageTracker {
  private readonly open = new Map<string, number>();
  private closed = 0;

  begin(key: string): void {
    if (!this.open.has(key)) this.open.set(key, performance.now());
  }

  end(key: string): void {
    const since = this.open.get(key);
    if (since === undefined) return;
    this.closed = Math.max(this.closed, performance.now() - since);
    this.open.delete(key);
  }

  /** Returns the length of the longest outage. An ongoing outage counts up to the present. */
  getLongestMs(): number {
    return Math.max(this.closed, ...[...this.open.values()].map((since) => performance.now() - since));
  }
}
