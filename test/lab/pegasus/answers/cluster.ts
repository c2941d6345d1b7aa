/** Builds the output tables of `cluster_info` and `nodes`, for the shell and for HTTP. */
import type { ClusterView } from "../server/protocol";
import { type Node, listPartitionMembers } from "../server/records";
import type { PairsTable, Table } from "./tables";

/** @param clusterName passed only by the shell; the HTTP response has no cluster name */
export function buildClusterInfoTable(view: ClusterView, clusterName?: string): PairsTable {
  const [primaries, totals] = formatReplicaCountStddevs(view);
  return {
    name: "cluster_info",
    pairs: [
      ["meta_servers", view.metaServers],
      ["primary_meta_server", view.primaryMetaServer],
      ["zookeeper_hosts", view.zookeeperHosts],
      ["zookeeper_root", view.zookeeperRoot],
      ["meta_function_level", view.level],
      ["balance_operation_count", formatBalanceOperations(view)],
      ["primary_replica_count_stddev", primaries],
      ["total_replica_count_stddev", totals],
      ...(clusterName === undefined ? [] : [["cluster_name", clusterName] as const]),
    ],
  };
}

/**
 * Builds the output of `nodes`. `shown` corresponds to the shell's `-s` filter, and `detailed` adds the replica counts.
 */
export function buildNodeTables(
  view: ClusterView,
  detailed: boolean,
  shown: "all" | "alive" | "unalive" = "all",
): readonly Table[] {
  const listed = view.nodes.filter((node) => shown === "all" || node.alive === (shown === "alive"));
  const alive = listed.filter((node) => node.alive).length;
  return [
    {
      name: "details",
      columns: [
        "address",
        "status",
        ...(detailed ? ["replica_count", "primary_count", "secondary_count"] : []),
      ],
      rows: listed.map((node) => [
        node.name,
        node.alive ? "ALIVE" : "UNALIVE",
        ...(detailed ? formatReplicaCounts(view, node) : []),
      ]),
      rightFrom: 2,
    },
    {
      name: "summary",
      pairs: [
        ["total_node_count", String(listed.length)],
        ["alive_node_count", String(alive)],
        ["unalive_node_count", String(listed.length - alive)],
      ],
    },
  ];
}

/**
 * Formats `balance_operation_count`. All counts are 0, because the stand-in never balances, except that the total is -1
 * until every replica server has reported to a new leader.
 */
function formatBalanceOperations({ release, allReported }: ClusterView): string {
  const total = allReported ? 0 : -1;
  return release !== "2.6"
    ? `move_pri=0,copy_pri=0,copy_sec=0,total=${total}`
    : `{\n  "copy_pri": 0,\n  "copy_sec": 0,\n  "move_pri": 0,\n  "total": ${total}\n}`;
}

function formatReplicaCounts(view: ClusterView, node: Node): readonly string[] {
  const { primaries, total } = countNodeReplicas(view, node);
  return [String(total), String(primaries), String(total - primaries)];
}

function countNodeReplicas(view: ClusterView, node: Node): { primaries: number; total: number } {
  const partitions = view.apps.filter((app) => app.status === "AVAILABLE").flatMap((app) => app.partitions);
  return {
    primaries: partitions.filter((partition) => partition.primary?.name === node.name).length,
    total: partitions.filter((partition) =>
      listPartitionMembers(partition).some(({ name }) => name === node.name),
    ).length,
  };
}

/**
 * Returns the standard deviations of the primary and total replica counts, over the nodes that hold at least one
 * replica.
 */
function formatReplicaCountStddevs(view: ClusterView): readonly [primaries: string, totals: string] {
  const counts = view.nodes.map((node) => countNodeReplicas(view, node)).filter(({ total }) => total > 0);
  return [
    formatStandardDeviation(counts.map(({ primaries }) => primaries)),
    formatStandardDeviation(counts.map(({ total }) => total)),
  ];
}

function formatStandardDeviation(values: readonly number[]): string {
  if (values.length === 0) return "0.00";
  const mean = values.reduce((sum, value) => sum + value, 0) / values.length;
  const variance = values.reduce((sum, value) => sum + (value - mean) ** 2, 0) / values.length;
  return Math.sqrt(variance).toFixed(2);
}
