/**
 * The metadata below a cluster's root, as far as a recovery concerns it. Source: Pegasus's `meta_service::start`,
 * `server_state.cpp` and `app_info` in `dsn.layer2.thrift`.
 *
 *   apps/<id>                     the table, as JSON
 *   apps/<id>/<partition>         rebuilt from the replicas
 *   apps/<id>/duplication/<id>, backup/<policy>, bulk_load/<table>, ranger_policy_meta_root      not rebuilt
 */
import { z } from "zod";
import { HostUnreachable, MigrationError } from "../../engine/errors";
import type { ZooKeeperClient } from "../../zookeeper/protocol/client";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { envsSchema, parseJson } from "./read/envs";
import { isCanary } from "./read/judge";
import type { TableSettings } from "./table-settings";

/**
 * A child of the root, from the moment when it is emptied until the tables have their settings again. Until then its
 * envs are not the user's, whatever a journal says. Pegasus does not look at it.
 */
export const RECOVERING = "pulumi-zookeeper-recovering";

/** Runs `use` with the first server that serves, once it has caught up. @throws the last server's error if none does */
export async function withEnsemble<T>(
  { servers }: Ensemble,
  use: (client: ZooKeeperClient) => Promise<T>,
): Promise<T> {
  let failure = new MigrationError(
    "pegasus-without-ensemble",
    "found no ZooKeeper server to ask; expected at least one",
  );
  for (const server of servers) {
    try {
      const client = await server.connect();
      try {
        await client.sync();
        return await use(client);
      } finally {
        await client.close();
      }
    } catch (error) {
      if (!(error instanceof HostUnreachable)) throw error;
      failure = error;
    }
  }
  throw failure;
}

const appSchema = z.looseObject({
  status: z.string(),
  app_name: z.string(),
  partition_count: z.number(),
  max_replica_count: z.number(),
  envs: envsSchema,
  atomic_idempotent: z.number().optional(),
});

/** The other fields of a table. They never change, replicas store them, or they go with what is named as lost. */
const OTHER_FIELDS = [
  ...["app_type", "app_id", "is_stateful", "create_second", "init_partition_count"],
  ...["expire_second", "drop_second", "duplicating", "is_bulk_loading"],
];

/** The znode `apps/<id>`. */
export interface TableZnode {
  readonly id: number;
  readonly path: string;
  readonly version: number;
  /** Absent if its data is not a table. */
  readonly app?: z.infer<typeof appSchema>;
}

export async function readTables(client: ZooKeeperClient, root: string): Promise<TableZnode[]> {
  const ids = (await childrenOf(client, `${root}/apps`)).filter(isNumber).map(Number);
  return Promise.all(
    ids
      .sort((a, b) => a - b)
      .map(async (id) => {
        const path = `${root}/apps/${id}`;
        const { data, stat } = await client.getData(path);
        return { id, path, version: stat.version, app: parseJson(appSchema, String(data)) };
      }),
  );
}

export function isDropped({ status }: { readonly status: string }): boolean {
  return status.endsWith("DROPPED");
}

/** What a root holds. */
export interface Metadata {
  readonly holdsTables: boolean;
  /** Whether a recovery has begun there, and has not restored the settings. Then the lists below are empty. */
  readonly isRecovering: boolean;
  /** Includes dropped tables. */
  readonly tables: readonly TableSettings[];
  /** What a recovery would not bring back, in words. */
  readonly lost: readonly string[];
}

/**
 * @param where `lock`: the path below which the metas queue
 * @returns undefined if no server tells
 */
export async function observeMetadata(
  ensemble: Ensemble,
  where: { readonly root: string; readonly lock: string },
): Promise<Metadata | undefined> {
  try {
    return await withEnsemble(ensemble, (client) => readMetadata(client, where));
  } catch (error) {
    if (error instanceof MigrationError) return undefined;
    throw error;
  }
}

async function readMetadata(
  client: ZooKeeperClient,
  { root, lock }: { readonly root: string; readonly lock: string },
): Promise<Metadata> {
  const [children, znodes] = await Promise.all([childrenOf(client, root), readTables(client, root)]);
  const holdsTables = znodes.length > 0;
  if (children.includes(RECOVERING)) return { holdsTables, isRecovering: true, tables: [], lost: [] };
  const below = await Promise.all(znodes.map((znode) => readBelow(client, znode)));
  const known = ["apps", "backup", "bulk_load", "ranger_policy_meta_root", "dsn.meta.server.leader"];
  const unknown = children.filter(
    (name) => !known.includes(name) && !`${lock}/`.startsWith(`${root}/${name}/`),
  );
  const lost = [
    ...count(
      "duplications",
      below.flatMap((one) => one.duplications),
    ),
    ...count("backup policies", await childrenOf(client, `${root}/backup`)),
    ...count("bulk loads", await childrenOf(client, `${root}/bulk_load`)),
    ...count(
      "unfinished partition splits",
      below.flatMap((one) => one.splits),
    ),
    ...(children.includes("ranger_policy_meta_root") ? ["the ranger policies"] : []),
    ...count("znodes or fields that this program does not know", [
      ...unknown.map((name) => `${root}/${name}`),
      ...below.flatMap((one) => one.unknown),
    ]),
  ];
  return { holdsTables, isRecovering: false, tables: znodes.flatMap(settingsIn), lost };
}

/** A split doubles `partition_count` first, and adds the znode of each new partition when that one is ready. */
async function readBelow(client: ZooKeeperClient, { id, path, app }: TableZnode) {
  const children = await childrenOf(client, path);
  const duplications = children.includes("duplication")
    ? await childrenOf(client, `${path}/duplication`)
    : [];
  const isSplitting = app && !isDropped(app) && children.filter(isNumber).length < app.partition_count;
  const fields = Object.keys(app ?? {}).filter(
    (key) => !(key in appSchema.shape) && !OTHER_FIELDS.includes(key),
  );
  return {
    duplications: duplications.map((one) => `table ${id} #${one}`),
    splits: isSplitting ? [`table ${id}`] : [],
    unknown: [
      ...(app ? fields.map((field) => `${field} of ${path}`) : [path]),
      ...children
        .filter((name) => !isNumber(name) && name !== "duplication")
        .map((name) => `${path}/${name}`),
    ],
  };
}

/** @returns nothing if the znode does not hold a table */
export function settingsIn({ id, app }: TableZnode): TableSettings[] {
  if (!app) return [];
  const atomicIdempotent = app.atomic_idempotent === undefined ? undefined : app.atomic_idempotent !== 0;
  return [{ id, isDropped: isDropped(app), envs: app.envs, name: app.app_name, atomicIdempotent }];
}

/** A recovery fills each gap between the ids with such a dropped table. It has no replicas. */
const PLACEHOLDER = "__drop_holder__";

/** The user's dropped tables, in words. Replicas do not know that their table was dropped. */
export function findReturning(tables: readonly Pick<TableSettings, "id" | "name" | "isDropped">[]): string[] {
  return tables.flatMap(({ id, name = "", isDropped: dropped }) =>
    dropped && !isCanary({ name }) && !name.startsWith(PLACEHOLDER)
      ? [`the dropped table ${name} (${id}), which the recovery would restore`]
      : [],
  );
}

async function childrenOf(client: ZooKeeperClient, path: string): Promise<string[]> {
  return (await client.exists(path)) ? (await client.getChildren(path)).children.sort() : [];
}

function isNumber(name: string): boolean {
  return /^\d+$/.test(name);
}

const SHOWN = 5;

function count(what: string, found: readonly string[]): string[] {
  if (found.length === 0) return [];
  return [`${found.length} ${what}: ${found.slice(0, SHOWN).join(", ")}${found.length > SHOWN ? ", …" : ""}`];
}
