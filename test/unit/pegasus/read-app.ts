/**
 * Reads `app <name> [-d]` (text, `-j`) and HTTP `/meta/app?name=<name>[&detail]`: one table with its partitions. The
 * product does not need this, but the tests compare the stand-in's answers with it. Ballots only ever grow, so they
 * tell newer metadata from older.
 */
import { UnreadableAnswer } from "../../../core/consumers/pegasus/read/answer";
import { readAddress, readCount, readText } from "../../../core/consumers/pegasus/read/fields";
import type { Row } from "../../../core/consumers/pegasus/read/sections";
import { getSectionPairs, readSections, getSectionRows } from "../../../core/consumers/pegasus/read/sections";

export interface AppDetail {
  readonly id: number;
  readonly name: string;
  readonly partitions: number;
  readonly maxReplicas: number;
  /** `replicas`, `nodes` and `health` are reported only with `-d` or `&detail`. */
  readonly replicas?: readonly Partition[];
  readonly nodes?: readonly NodeShare[];
  readonly health?: PartitionHealth;
}

export interface Partition {
  readonly index: number;
  readonly ballot: number;
  /** The actual (`has`) and the configured (`wants`) number of replicas. */
  readonly has: number;
  readonly wants: number;
  readonly primary?: string;
  readonly secondaries: readonly string[];
}

export interface NodeShare {
  readonly node: string;
  readonly primaries: number;
  readonly secondaries: number;
}

/** The number of partitions in each state. */
export interface PartitionHealth {
  readonly fullyHealthy: number;
  readonly unhealthy: number;
  readonly writeUnhealthy: number;
  readonly readUnhealthy: number;
}

export function readApp(body: string): AppDetail {
  const sections = readSections(body);
  const general = getSectionPairs(sections, "general");
  const detailed = sections.has("replicas");
  return {
    id: readCount(general, "app_id"),
    name: readText(general, "app_name"),
    partitions: readCount(general, "partition_count"),
    maxReplicas: readCount(general, "max_replica_count"),
    replicas: detailed ? getSectionRows(sections, "replicas").map(toPartition) : undefined,
    nodes: detailed
      ? getSectionRows(sections, "nodes").filter(isNodeRow).map(toNodeReplicaCounts)
      : undefined,
    health: detailed ? toPartitionHealth(getSectionPairs(sections, "healthy")) : undefined,
  };
}

function toPartition(row: Row): Partition {
  const share = /^(\d+)\/(\d+)$/.exec(readText(row, "replica_count"));
  if (share === null) throw new UnreadableAnswer("replica_count as n/m", readText(row, "replica_count"));
  return {
    index: readCount(row, "pidx"),
    ballot: readCount(row, "ballot"),
    has: Number(share[1]),
    wants: Number(share[2]),
    primary: readAddress(row, "primary"),
    secondaries: readListColumn(row, "secondaries"),
  };
}

/** Excludes the totals row, whose name is empty in the shell and `total` over HTTP. */
function isNodeRow(row: Row): boolean {
  return !["", "total"].includes(readText(row, "node"));
}

function toNodeReplicaCounts(row: Row): NodeShare {
  return {
    node: readText(row, "node"),
    primaries: readCount(row, "primary"),
    secondaries: readCount(row, "secondary"),
  };
}

function toPartitionHealth(row: Row): PartitionHealth {
  return {
    fullyHealthy: readCount(row, "fully_healthy_partition_count"),
    unhealthy: readCount(row, "unhealthy_partition_count"),
    writeUnhealthy: readCount(row, "write_unhealthy_partition_count"),
    readUnhealthy: readCount(row, "read_unhealthy_partition_count"),
  };
}

/** Parses `[a,b]`, the format of a partition's secondaries. */
function readListColumn(row: Row, column: string): readonly string[] {
  const value = /^\[(.*)\]$/.exec(readText(row, column))?.[1];
  if (value === undefined) throw new UnreadableAnswer(`${column} as [a,b]`, readText(row, column));
  return value === "" ? [] : value.split(",");
}
