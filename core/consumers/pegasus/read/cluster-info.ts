/**
 * Reads `cluster_info` (text, `-j`) and HTTP `/meta/cluster`, which is the same without `cluster_name`.
 *
 * `zookeeper_hosts` shows only that the primary was repointed, not the backups. While a meta waits for `recover`, HTTP
 * reports the level `steady` and no tables, so this answer alone does not show that the cluster is healthy.
 */
import { UnreadableAnswer } from "./answer";
import { readAddress, readCount, readDecimal, readOptionalText, readText } from "./fields";
import { readLevelName, type MetaLevel } from "./meta-level";
import { getSectionPairs, isObject, parseJsonObject, readSections, toRow, type Row } from "./sections";

export interface ClusterInfo {
  readonly metaServers: readonly string[];
  /** Undefined while no meta server leads. */
  readonly primaryMetaServer?: string;
  /** The configured `hosts_list`, including any chroot. */
  readonly zookeeperHosts: string;
  readonly zookeeperRoot: string;
  readonly level: MetaLevel;
  readonly balanceOperations: BalanceOperations;
  readonly primaryReplicaCountStddev: number;
  readonly totalReplicaCountStddev: number;
  /** Reported by the shell, but not over HTTP. */
  readonly clusterName?: string;
}

export interface BalanceOperations {
  readonly movePrimary: number;
  readonly copyPrimary: number;
  readonly copySecondary: number;
  /** Undefined until every replica server has reported to the new leading meta; the other counts are 0 until then. */
  readonly total?: number;
}

export const CLUSTER_INFO = { command: "cluster_info", read: readClusterInfo };

/** Parses the body of `cluster_info [-j]` or of `/meta/cluster`. */
export function readClusterInfo(body: string): ClusterInfo {
  const row = readClusterRow(body);
  return {
    metaServers: readText(row, "meta_servers")
      .split(",")
      .filter((meta) => meta !== ""),
    primaryMetaServer: readAddress(row, "primary_meta_server"),
    zookeeperHosts: readText(row, "zookeeper_hosts"),
    zookeeperRoot: readText(row, "zookeeper_root"),
    level: readLevelName(readText(row, "meta_function_level")),
    balanceOperations: readBalanceOperations(readText(row, "balance_operation_count")),
    primaryReplicaCountStddev: readDecimal(row, "primary_replica_count_stddev"),
    totalReplicaCountStddev: readDecimal(row, "total_replica_count_stddev"),
    clusterName: readOptionalText(row, "cluster_name"),
  };
}

function readClusterRow(body: string): Row {
  if (!body.trimStart().startsWith("{")) return getSectionPairs(readSections(body), "cluster_info");
  const json = parseJsonObject(body);
  return toRow(json["cluster_info"] ?? json, "cluster_info");
}

/** Parses multi-line JSON (since 2.6) or `move_pri=0,copy_pri=0,copy_sec=0,total=0` (2.5 and earlier). */
function readBalanceOperations(value: string): BalanceOperations {
  const row = value.startsWith("{") ? parseJsonCounts(value) : parseKeyValueCounts(value);
  return {
    movePrimary: readCount(row, "move_pri"),
    copyPrimary: readCount(row, "copy_pri"),
    copySecondary: readCount(row, "copy_sec"),
    total: row["total"] === "-1" ? undefined : readCount(row, "total"),
  };
}

function parseJsonCounts(value: string): Row {
  const json = parseJsonObject(value);
  if (!isObject(json)) throw new UnreadableAnswer("balance_operation_count as an object", value);
  return Object.fromEntries(Object.entries(json).map(([key, operations]) => [key, String(operations)]));
}

function parseKeyValueCounts(value: string): Row {
  return Object.fromEntries(
    value.split(",").map((pair) => {
      const [key = "", operations = ""] = pair.split("=");
      return [key.trim(), operations.trim()];
    }),
  );
}
