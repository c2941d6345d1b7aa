/**
 * Builds the output tables of `ls` and `app`. The shell and HTTP variants differ in their time format and in one
 * column.
 */
import { formatLocalTimestamp } from "../server/log";
import type { AppView, ClusterView } from "../server/protocol";
import { type PartitionRecord, listPartitionMembers } from "../server/records";
import type { Table } from "./tables";

export type OutputFlavour = "shell" | "http";

/** Builds the output of `ls [-a] [-d]`. */
export function buildAppListTables(
  view: ClusterView,
  flavour: OutputFlavour,
  options: { all: boolean; detailed: boolean },
): readonly Table[] {
  const listed = view.apps.filter((app) => options.all || app.status === "AVAILABLE");
  const available = listed.filter((app) => app.status === "AVAILABLE");
  const idempotent = flavour === "shell" && view.release === "2.6";
  const general: Table = {
    name: "general_info",
    columns: [...GENERAL_INFO_COLUMNS, ...(idempotent ? ["atomic_idempotent"] : [])],
    rows: listed.map((app) => [...buildGeneralInfoRow(app, flavour), ...(idempotent ? ["false"] : [])]),
  };
  // Like the real servers, we list dropped tables but do not count them.
  const total = ["total_app_count", String(available.length)] as const;
  if (!options.detailed) return [general, { name: "summary", pairs: [total] }];
  const health = available.map((app) => ({ app, health: countPartitionHealth(app.partitions) }));
  const countApps = (matches: (health: Health) => boolean) =>
    String(health.filter((entry) => matches(entry.health)).length);
  return [
    general,
    {
      name: "healthy_info",
      columns: [
        "app_id",
        "app_name",
        "partition_count",
        "fully_healthy",
        "unhealthy",
        "write_unhealthy",
        "read_unhealthy",
      ],
      rows: health.map(({ app, health: { full, unhealthy, write, read } }) =>
        [app.app_id, app.app_name, app.partition_count, full, unhealthy, write, read].map(String),
      ),
    },
    {
      name: "summary",
      pairs: [
        total,
        ["fully_healthy_app_count", countApps(({ unhealthy }) => unhealthy === 0)],
        ["unhealthy_app_count", countApps(({ unhealthy }) => unhealthy > 0)],
        ["write_unhealthy_app_count", countApps(({ write }) => write > 0)],
        ["read_unhealthy_app_count", countApps(({ read }) => read > 0)],
      ],
    },
  ];
}

/**
 * Builds the output of `app <name> [-d]`. The totals row is named `total` in HTTP, and has an empty name in the shell.
 */
export function buildAppDetailTables(
  table: AppView,
  flavour: OutputFlavour,
  detailed: boolean,
): readonly Table[] {
  const general: Table = {
    name: "general",
    pairs: [
      ["app_name", table.app_name],
      ["app_id", String(table.app_id)],
      ["partition_count", String(table.partition_count)],
      ["max_replica_count", String(table.max_replica_count)],
    ],
  };
  if (!detailed) return [general];
  const { full, unhealthy, write, read } = countPartitionHealth(table.partitions);
  return [
    general,
    {
      name: "replicas",
      columns: ["pidx", "ballot", "replica_count", "primary", "secondaries"],
      rows: table.partitions.map((partition, index) => [
        String(index),
        String(partition.ballot),
        `${listPartitionMembers(partition).length}/${partition.max_replica_count}`,
        partition.primary?.name ?? "-",
        `[${partition.secondaries.map(({ name }) => name).join(",")}]`,
      ]),
    },
    {
      name: "nodes",
      columns: ["node", "primary", "secondary", "total"],
      rows: buildReplicasPerNodeRows(table, flavour),
    },
    {
      name: "healthy",
      pairs: [
        ["fully_healthy_partition_count", String(full)],
        ["unhealthy_partition_count", String(unhealthy)],
        ["write_unhealthy_partition_count", String(write)],
        ["read_unhealthy_partition_count", String(read)],
      ],
    },
  ];
}

const GENERAL_INFO_COLUMNS = [
  "app_id",
  "status",
  "app_name",
  "app_type",
  "partition_count",
  "replica_count",
  "is_stateful",
  "create_time",
  "drop_time",
  "drop_expire",
  "envs_count",
];

function buildGeneralInfoRow(table: AppView, flavour: OutputFlavour): readonly string[] {
  const formatTime = (second: number) => {
    const text = formatLocalTimestamp(new Date(second * 1000));
    if (second === 0) return "-";
    return flavour === "http" ? text : text.slice(0, 19).replace(" ", "_");
  };
  return [
    String(table.app_id),
    table.status,
    table.app_name,
    table.app_type,
    String(table.partition_count),
    String(table.max_replica_count),
    "true",
    formatTime(table.create_second),
    formatTime(table.drop_second),
    formatTime(table.expire_second),
    String(Object.keys(table.envs).length),
  ];
}

interface Health {
  readonly full: number;
  readonly unhealthy: number;
  readonly write: number;
  readonly read: number;
}

/** A partition is writable if it has a primary and more than half of its replicas. */
function countPartitionHealth(partitions: readonly PartitionRecord[]): Health {
  const countMembers = (partition: PartitionRecord) => listPartitionMembers(partition).length;
  const full = partitions.filter(
    (partition) => partition.primary !== undefined && countMembers(partition) >= partition.max_replica_count,
  ).length;
  const write = partitions.filter(
    (partition) =>
      partition.primary === undefined ||
      countMembers(partition) < Math.floor(partition.max_replica_count / 2) + 1,
  ).length;
  const read = partitions.filter((partition) => partition.primary === undefined).length;
  return { full, unhealthy: partitions.length - full, write, read };
}

function buildReplicasPerNodeRows(table: AppView, flavour: OutputFlavour): readonly (readonly string[])[] {
  const names = new Set(
    table.partitions.flatMap((partition) => listPartitionMembers(partition).map(({ name }) => name)),
  );
  const counted = [...names].sort().map((name) => ({
    name,
    primary: table.partitions.filter((partition) => partition.primary?.name === name).length,
    secondary: table.partitions.filter((partition) =>
      partition.secondaries.some((node) => node.name === name),
    ).length,
  }));
  const sumReplicaCounts = (key: "primary" | "secondary") =>
    counted.reduce((total, share) => total + share[key], 0);
  const totals = {
    name: flavour === "http" ? "total" : "",
    primary: sumReplicaCounts("primary"),
    secondary: sumReplicaCounts("secondary"),
  };
  return [...counted, totals].map(({ name, primary, secondary }) => [
    name,
    String(primary),
    String(secondary),
    String(primary + secondary),
  ]);
}
