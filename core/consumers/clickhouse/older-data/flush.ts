/**
 * Makes changes to ClickHouse's tables survive a power failure. By default, ClickHouse does not fsync a directory after
 * it has created or renamed something in it. So we ask the server for the paths, and flush them on its host.
 */
import { posix } from "node:path";
import { defineScript } from "../../../host/script";
import { readDataDirectory } from "../loaded-config";
import { query, quoteSqlString, type ClickHouseServer } from "../query";
import type { Table } from "./held-tables";
import { STATEMENT_TIMEOUT_MS } from "./tables";

/** Flushes the directories in which the tables' databases record which tables are attached. */
export function flushTableMetadata(server: ClickHouseServer, tables: readonly Table[]): Promise<void> {
  const databases = [...new Set(tables.map(({ database }) => quoteSqlString(database)))];
  return flushDirectories(
    server,
    `SELECT metadata_path FROM system.databases WHERE name IN (${databases.join(", ")})`,
  );
}

/**
 * Flushes the directories that hold the data parts of all replicated tables. When a table is rebuilt, ClickHouse gives
 * each part that it attaches a new name, and the new metadata in ZooKeeper knows only that name.
 */
export function flushPartNames(server: ClickHouseServer): Promise<void> {
  // Each of a table's `data_paths` yields two rows: the path itself, and its subdirectory `detached`.
  return flushDirectories(
    server,
    "SELECT arrayJoin(data_paths) || arrayJoin(['', 'detached']) FROM system.tables WHERE engine LIKE 'Replicated%'",
  );
}

/** Keeps a command far below the kernel's limit of 128 KiB for one argument. */
const DIRECTORIES_PER_COMMAND = 200;

/** @param sql selects the paths, which may be relative to the server's data directory */
async function flushDirectories(server: ClickHouseServer, sql: string): Promise<void> {
  const dataDirectory = await readDataDirectory(server);
  const paths = (await query(server, sql)).flat().map((path) => posix.resolve(dataDirectory, path));
  for (let start = 0; start < paths.length; start += DIRECTORIES_PER_COMMAND) {
    const args = paths.slice(start, start + DIRECTORIES_PER_COMMAND);
    await server.host.exec(flushDirectoriesScript, { args }, { timeoutMs: STATEMENT_TIMEOUT_MS });
  }
}

export const flushDirectoriesScript = defineScript<{ args: readonly string[] }>(
  __dirname,
  "../scripts/flush-directories.sh",
);
