/**
 * Ends the wait for a healthy Pegasus cluster (`wait-until-verified.ts`) early if too few replica servers are alive. No
 * amount of waiting would then give every partition its replicas.
 */
import { MigrationError } from "../../../engine/errors";
import type { ClusterState } from "../facts";
import { listAliveAddresses } from "../read/nodes";
import type { ClusterObservation } from "../verification-result";

/**
 * Fails the wait once the cluster has had too few replica servers for a whole lease, the time for which a replica server
 * serves without a meta server. Until then, a server that is alive may still be looking for the restarted meta server.
 */
export class ServerShortageWatch {
  private shortSince: number | undefined;

  constructor(private readonly leaseSeconds: number) {}

  throwIfLasting({ done: isHealthy, cluster, found }: ClusterObservation): void {
    const shortage = cluster && !isHealthy ? describeServerShortage(cluster) : undefined;
    if (shortage === undefined) {
      this.shortSince = undefined;
      return;
    }
    this.shortSince ??= performance.now();
    if (performance.now() - this.shortSince < this.leaseSeconds * 1000) return;
    throw new MigrationError(
      "pegasus-too-few-replica-servers",
      `${shortage}: ${found}. A partition without a secondary takes no writes. Start the missing replica server, or ` +
        "add another, and run the same command again.",
    );
  }
}

function describeServerShortage({ info, nodes, apps }: ClusterState): string | undefined {
  const alive = listAliveAddresses(nodes).length;
  // `freezed` is Pegasus's own spelling.
  if (info.level === "freezed")
    return `Pegasus repairs no partition, because its level is freezed with ${alive} live replica servers (see min_live_node_count_for_unfreeze)`;
  const tables = apps.filter(({ status }) => status === "AVAILABLE");
  const needed = Math.max(0, ...tables.map(({ replicas }) => replicas));
  if (alive < needed) return `${alive} live replica servers cannot hold ${needed} replicas of a partition`;
  return undefined;
}
