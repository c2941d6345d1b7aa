/**
 * How this folder refers to ClickHouse's replicated tables: the types for a table's replicas, and the table's name in SQL
 * and in messages. The folder protects those tables when ZooKeeper restarts on older data (see `steps.ts`).
 */
import { groupBy } from "../../../engine/group-by";
import { quoteIdentifier, quoteSqlString, type ClickHouseServer } from "../query";
import type { Table } from "./held-tables";

/** The timeout of a statement that loads or moves a table's parts, which takes long for a large table. */
export const STATEMENT_TIMEOUT_MS = 3_600_000;

/** One table on one server. */
export interface Replica extends Table {
  readonly server: ClickHouseServer;
}

/** All replicas of one table. */
export type TableReplicas = readonly [Replica, ...Replica[]];

/** Replicas belong to the same table if they have the same znode, whatever each server calls the table. */
export function groupReplicasByTable(replicas: readonly Replica[]): TableReplicas[] {
  return groupBy(replicas, ({ root, path }) => `${root}${path}`);
}

type TableName = Pick<Table, "database" | "table">;

/** Returns the name for messages. */
export function formatTable({ database, table }: TableName): string {
  return `${database}.${table}`;
}

/** Returns the name for SQL statements. */
export function quoteTable({ database, table }: TableName): string {
  return `${quoteIdentifier(database)}.${quoteIdentifier(table)}`;
}

/** Returns the condition that selects the table's rows in a system table. */
export function matchTable({ database, table }: TableName): string {
  return `database = ${quoteSqlString(database)} AND table = ${quoteSqlString(table)}`;
}
