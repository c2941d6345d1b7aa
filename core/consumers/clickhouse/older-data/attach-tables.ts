/**
 * Attaches and detaches the replicated tables of a ClickHouse server. Both operations skip the tables that are in the
 * requested state already, so they can be repeated. Their effect survives a restart and a power failure.
 */
import { query, type ClickHouseServer } from "../query";
import { mapInBatches } from "./batches";
import { flushTableMetadata } from "./flush";
import type { Table } from "./held-tables";
import { quoteTable, STATEMENT_TIMEOUT_MS } from "./tables";

export async function attachTables(server: ClickHouseServer, tables: readonly Table[]): Promise<void> {
  if (tables.length === 0) return;
  const attachedNames = await readAttachedNames(server);
  const names = tables.map(quoteTable).filter((name) => !attachedNames.has(name));
  await mapInBatches(names, (name) => query(server, `ATTACH TABLE ${name}`, STATEMENT_TIMEOUT_MS));
  await flushTableMetadata(server, tables);
}

/**
 * Larger than the default. While ZooKeeper is down, each batch of DETACH statements may have to wait until every table
 * has tried to reconnect (see `dead-nodes.ts`), so fewer batches finish sooner.
 */
const DETACH_BATCH_SIZE = 32;

export async function detachTablesPermanently(
  server: ClickHouseServer,
  tables: readonly Table[],
): Promise<void> {
  if (tables.length === 0) return;
  const attachedNames = await readAttachedNames(server);
  const names = tables.map(quoteTable).filter((name) => attachedNames.has(name));
  await mapInBatches(names, (name) => detachTable(server, name), DETACH_BATCH_SIZE);
  await flushTableMetadata(server, tables);
}

function detachTable(server: ClickHouseServer, quotedName: string): Promise<unknown> {
  const sql = `DETACH TABLE ${quotedName} PERMANENTLY SYNC SETTINGS check_table_dependencies = 0`;
  return query(server, sql, STATEMENT_TIMEOUT_MS);
}

/** Returns the quoted names of the attached replicated tables. */
async function readAttachedNames(server: ClickHouseServer): Promise<Set<string>> {
  const rows = await query(server, "SELECT database, table FROM system.replicas");
  return new Set(rows.map(([database = "", table = ""]) => quoteTable({ database, table })));
}
