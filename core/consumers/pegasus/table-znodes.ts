/**
 * Reads the tables of a Pegasus cluster from its znodes. Pegasus calls a table an _app_, and stores each as JSON in
 * `<root>/apps/<id>`. Source: `app_info` in Pegasus's `dsn.layer2.thrift`.
 */
import { z } from "zod";
import { parseJson } from "../../engine/json";
import type { ZooKeeperClient } from "../../zookeeper/protocol/client";
import { listChildren } from "./ensemble-client";
import { envsSchema } from "./read/envs";
import type { TableSettings } from "./table-settings";

/** The fields of a table that this program reads. */
export const appSchema = z.looseObject({
  status: z.string(),
  app_name: z.string(),
  partition_count: z.number(),
  max_replica_count: z.number(),
  envs: envsSchema,
  atomic_idempotent: z.number().optional(),
});

/** The znode `apps/<id>`. */
export interface TableZnode {
  readonly id: number;
  readonly path: string;
  readonly version: number;
  /** Absent if the znode's data does not parse as a table. */
  readonly app?: z.infer<typeof appSchema>;
}

/** Returns the tables in the order of their ids, including dropped tables. */
export async function readTables(client: ZooKeeperClient, root: string): Promise<TableZnode[]> {
  const names = await listChildren(client, `${root}/apps`);
  const ids = names.filter(isNumber).map(Number);
  ids.sort((a, b) => a - b);
  return Promise.all(ids.map((id) => readTable(client, root, id)));
}

async function readTable(client: ZooKeeperClient, root: string, id: number): Promise<TableZnode> {
  const path = `${root}/apps/${id}`;
  const { data, stat } = await client.getData(path);
  return { id, path, version: stat.version, app: parseJson(appSchema, String(data)) };
}

/** The znodes of tables, and those of their partitions, are named by number. */
export function isNumber(name: string): boolean {
  return /^\d+$/.test(name);
}

export function isDropped({ status }: { readonly status: string }): boolean {
  return status.endsWith("DROPPED");
}

/** Returns an empty list if the znode does not hold a table. */
export function toTableSettings({ id, app }: TableZnode): TableSettings[] {
  if (!app) return [];
  const atomicIdempotent = app.atomic_idempotent === undefined ? undefined : app.atomic_idempotent !== 0;
  return [{ id, isDropped: isDropped(app), envs: app.envs, name: app.app_name, atomicIdempotent }];
}
