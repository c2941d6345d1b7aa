/** Waits until a cluster passes its verification and serves reads, or until it is clear that waiting will not help. */
import { formatTruncatedList, MigrationError } from "../../../engine/errors";
import { waitFor } from "../../../engine/wait";
import type { ClusterState } from "../observe";
import { isWritable } from "../read/findings";
import { listAliveAddresses } from "../read/nodes";
import type { ClusterRecord } from "../record";
import { chooseTableReads, describeFailedReads, runTableReads, type FailedRead } from "../table-reads";
import type { ClusterObservation, ClusterVerification } from "../verify";
import { getShellLocation, type Context } from "./define";

interface VerificationRequest {
  observe(): Promise<ClusterObservation>;
  readonly record?: ClusterRecord;
  readonly changedTablesAdvice?: string;
}

interface VerifiedCluster {
  readonly verification: ClusterVerification;
  readonly cluster: ClusterState;
  /** When every partition first had enough replicas for a write, and every table could be read. */
  readonly servedAt: string;
  /** Whether a partition lacked the replicas for a write, or a read failed that had worked before the move. */
  readonly sawOutage: boolean;
  readonly warnings: readonly string[];
}

/** @throws MigrationError after `healthTimeoutSeconds`, or as soon as a difference is known to be permanent */
export async function waitUntilVerified(
  context: Context,
  { observe, record, changedTablesAdvice = "" }: VerificationRequest,
): Promise<VerifiedCluster> {
  const { consumer, log } = context;
  const service = new ServiceProbe(context, record);
  const requireEnoughServers = createServerShortageCheck(record?.leaseSeconds ?? 0);
  let last = "";
  const { found, result, cluster, isPermanent } = await waitFor(
    async () => {
      const observation = await observe();
      if (observation.isPermanent) return { ...observation, done: true };
      requireEnoughServers(observation);
      if (observation.cluster) await service.probe(observation.cluster);
      const found = observation.done ? describeFailedReads(service.failed).join("; ") : observation.found;
      if (found !== "" && found !== last) log((last = found));
      return { ...observation, found, done: observation.done && service.failed.length === 0 };
    },
    { timeoutMs: consumer.healthTimeoutSeconds * 1000, everyMs: 1000 },
  );
  if (result && cluster && !service.hasNewReadFailure) {
    const servedAt = service.servedAt ?? new Date().toISOString();
    const { sawOutage } = service;
    return { verification: result, cluster, servedAt, sawOutage, warnings: service.listWarnings(cluster) };
  }
  const summary = isPermanent
    ? "the cluster differs from what was expected, and waiting would not change that"
    : `the Pegasus cluster is not healthy ${consumer.healthTimeoutSeconds} s after the metas started`;
  throw new MigrationError(
    "pegasus-not-verified",
    `${summary}: ${found}. Check the metas' logs, and \`ls -d\`, \`nodes -d\`, \`ddd_diagnose\` in Pegasus's shell. Fix the cause, and run the same command again.${isPermanent ? changedTablesAdvice : ""}`,
  );
}

/** Finds out when clients are served again, which is usually long before every partition is fully healthy. */
class ServiceProbe {
  servedAt: string | undefined;
  sawOutage = false;
  /** The reads that have not succeeded yet. */
  failed: readonly FailedRead[] = [];

  constructor(
    private readonly context: Context,
    private readonly record: ClusterRecord | undefined,
  ) {}

  /** Whether a table that was readable before the move cannot be read. Other tables may never have allowed the shell's reads. */
  get hasNewReadFailure(): boolean {
    return this.failed.some(({ id }) => this.record?.readable?.includes(id));
  }

  async probe({ apps }: ClusterState): Promise<void> {
    if (!isWritable(apps)) {
      this.servedAt = undefined;
      this.sawOutage = true;
      return;
    }
    if (this.servedAt !== undefined) return;
    const isPending = (id: number, key: string) =>
      this.failed.length === 0 || this.failed.some((read) => read.id === id && read.key === key);
    const reads = chooseTableReads(apps).filter(
      ({ id, key }) => !this.wasUnreadable(id) && isPending(id, key),
    );
    this.failed = await runTableReads(this.context.runtime, getShellLocation(this.context), reads);
    if (this.failed.length === 0) this.servedAt = new Date().toISOString();
    if (this.hasNewReadFailure) this.sawOutage = true;
  }

  listWarnings({ apps }: ClusterState): string[] {
    const unread = apps.filter(
      ({ id, status }) =>
        status === "AVAILABLE" && (this.wasUnreadable(id) || this.failed.some((read) => read.id === id)),
    );
    if (unread.length === 0) return [];
    return [
      `Pegasus's shell cannot read from ${formatTruncatedList(
        unread.map(({ name }) => name),
        MAX_TABLES_SHOWN,
      )}, and is not known to have been able to before. ` +
        "Check with a client that these tables are served.",
    ];
  }

  private wasUnreadable(id: number): boolean {
    const { apps = [], readable } = this.record ?? {};
    return readable !== undefined && !readable.includes(id) && apps.some((app) => app.id === id);
  }
}

const MAX_TABLES_SHOWN = 10;

/**
 * Returns a check that fails once the cluster has had too few replica servers for a whole lease. Until then, a live
 * server may still be looking for the restarted meta.
 */
function createServerShortageCheck(leaseSeconds: number): (observation: ClusterObservation) => void {
  let since: number | undefined;
  return ({ done, cluster, found }) => {
    const shortage = done || !cluster ? undefined : describeServerShortage(cluster);
    since = shortage === undefined ? undefined : (since ?? performance.now());
    if (since === undefined || performance.now() - since < leaseSeconds * 1000) return;
    throw new MigrationError(
      "pegasus-too-few-replica-servers",
      `${shortage}: ${found}. A partition without a secondary takes no writes. Start the missing replica server, or ` +
        "add another, and run the same command again.",
    );
  };
}

function describeServerShortage({ info, nodes, apps }: ClusterState): string | undefined {
  const alive = listAliveAddresses(nodes).length;
  if (info.level === "freezed")
    return `Pegasus repairs no partition, because its level is freezed with ${alive} live replica servers (see min_live_node_count_for_unfreeze)`;
  const needed = Math.max(
    0,
    ...apps.filter(({ status }) => status === "AVAILABLE").map((app) => app.replicas),
  );
  return alive < needed
    ? `${alive} live replica servers cannot hold ${needed} replicas of a partition`
    : undefined;
}
