/**
 * Reads the znodes below the root of a Pegasus cluster, to find out what a _recovery_ would lose. A recovery rebuilds the
 * metadata from the replica servers, which know only part of it:
 *
 * | znode below the root         | holds                  | in a recovery                            |
 * | ---------------------------- | ---------------------- | ---------------------------------------- |
 * | `apps/<id>`                  | a table, as JSON       | rebuilt, even if the table was dropped   |
 * | `apps/<id>/<partition>`      | a partition's replicas | rebuilt, but an unfinished split is lost |
 * | `apps/<id>/duplication/<id>` | a duplication          | lost                                     |
 * | `backup/<policy>`            | a backup policy        | lost                                     |
 * | `bulk_load/<table>`          | a bulk load            | lost                                     |
 * | `ranger_policy_meta_root`    | the ranger policies    | lost                                     |
 *
 * Any other znode or field counts as lost too. Source: Pegasus's `meta_service::start` and `server_state.cpp`.
 */
import { ask, assumeIfUnknown } from "../../engine/ask";
import type { ZooKeeperClient } from "../../zookeeper/protocol/client";
import { isAtOrBelow } from "../../zookeeper/protocol/znode-path";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { listChildren, withEnsembleClient } from "./ensemble-client";
import { RECOVERY_MARKER } from "./recovery-marker";
import type { TableSettings } from "./table-settings";
import { appSchema, isDropped, isNumber, readTables, toTableSettings, type TableZnode } from "./table-znodes";

/** A summary of the metadata below a cluster's root. */
export interface Metadata {
  readonly holdsTables: boolean;
  /** Includes dropped tables. Empty while an earlier recovery is unfinished. */
  readonly tables: readonly TableSettings[];
  /** Descriptions of everything that a recovery would lose. */
  readonly lost: readonly string[];
}

interface ClusterPaths {
  readonly root: string;
  /** The path of the lock with which the meta servers elect their leader. It may lie below the root. */
  readonly lock: string;
}

/** @returns undefined if no server can be read */
export async function observeMetadata(
  ensemble: Ensemble,
  paths: ClusterPaths,
): Promise<Metadata | undefined> {
  const metadata = await ask(withEnsembleClient(ensemble, (client) => readMetadata(client, paths)));
  return assumeIfUnknown(metadata, undefined);
}

async function readMetadata(client: ZooKeeperClient, paths: ClusterPaths): Promise<Metadata> {
  const { root } = paths;
  const [children, znodes] = await Promise.all([listChildren(client, root), readTables(client, root)]);
  const holdsTables = znodes.length > 0;
  // An unfinished recovery has emptied this root. All that the root has now was rebuilt from the replica servers, so
  // another recovery loses nothing more, and the tables do not have the user's settings yet.
  if (children.includes(RECOVERY_MARKER)) return { holdsTables, tables: [], lost: [] };

  const inspections = await Promise.all(znodes.map((znode) => inspectTableZnode(client, znode)));
  const duplications = inspections.flatMap((table) => table.duplications);
  const splits = inspections.flatMap((table) => table.splits);
  const unknown = [...listUnknownChildren(children, paths), ...inspections.flatMap((table) => table.unknown)];

  const lost = [
    ...formatFindings("duplications", duplications),
    ...formatFindings("backup policies", await listChildren(client, `${root}/backup`)),
    ...formatFindings("bulk loads", await listChildren(client, `${root}/bulk_load`)),
    ...formatFindings("unfinished partition splits", splits),
  ];
  if (children.includes("ranger_policy_meta_root")) lost.push("the ranger policies");
  lost.push(...formatFindings("znodes or fields that this program does not know", unknown));
  return { holdsTables, tables: znodes.flatMap(toTableSettings), lost };
}

const KNOWN_CHILDREN_OF_ROOT = [
  "apps",
  "backup",
  "bulk_load",
  "ranger_policy_meta_root",
  "dsn.meta.server.leader",
];

function listUnknownChildren(childrenOfRoot: readonly string[], { root, lock }: ClusterPaths): string[] {
  // The user may have configured another path for the lock than `dsn.meta.server.leader`.
  const holdsLock = (name: string) => isAtOrBelow(lock, `${root}/${name}`);
  const unknownNames = childrenOfRoot.filter(
    (name) => !KNOWN_CHILDREN_OF_ROOT.includes(name) && !holdsLock(name),
  );
  return unknownNames.map((name) => `${root}/${name}`);
}

/**
 * Finds a table's duplications, unfinished splits and unknown data. A split doubles `partition_count` first, and adds
 * each new partition's znode once that partition is ready.
 */
async function inspectTableZnode(client: ZooKeeperClient, { id, path, app }: TableZnode) {
  const children = await listChildren(client, path);
  const duplications = children.includes("duplication")
    ? await listChildren(client, `${path}/duplication`)
    : [];
  const isSplitting = app && !isDropped(app) && children.filter(isNumber).length < app.partition_count;
  const unknownChildren = children.filter((name) => !isNumber(name) && name !== "duplication");
  return {
    duplications: duplications.map((duplication) => `table ${id} #${duplication}`),
    splits: isSplitting ? [`table ${id}`] : [],
    unknown: [...listUnknownData(path, app), ...unknownChildren.map((name) => `${path}/${name}`)],
  };
}

/**
 * The fields of a table that are no loss although this program does not read them. Each never changes, is stored by the
 * replicas, or belongs to a feature that is reported as lost anyway.
 */
const OTHER_KNOWN_FIELDS = [
  "app_type",
  "app_id",
  "is_stateful",
  "create_second",
  "init_partition_count",
  "expire_second",
  "drop_second",
  "duplicating",
  "is_bulk_loading",
];

/** Names the fields of a table that this program does not know, or the whole znode if its data is not a table. */
function listUnknownData(path: string, app: TableZnode["app"]): string[] {
  if (!app) return [path];
  const isKnown = (field: string) => field in appSchema.shape || OTHER_KNOWN_FIELDS.includes(field);
  return Object.keys(app)
    .filter((field) => !isKnown(field))
    .map((field) => `${field} of ${path}`);
}

const MAX_FINDINGS_SHOWN = 5;

/** Returns a line such as `2 bulk loads: t1, t2`, or no line if there are no items. */
function formatFindings(kind: string, items: readonly string[]): string[] {
  if (items.length === 0) return [];
  const ellipsis = items.length > MAX_FINDINGS_SHOWN ? ", …" : "";
  return [`${items.length} ${kind}: ${items.slice(0, MAX_FINDINGS_SHOWN).join(", ")}${ellipsis}`];
}

/** A recovery fills each gap in the table ids with a dropped table of this name, which has no replicas. */
const PLACEHOLDER_TABLE_PREFIX = "__drop_holder__";

/**
 * Describes the user's dropped tables, which a recovery would restore because replicas do not record that their table
 * was dropped.
 */
export function findResurrectedTables(
  tables: readonly Pick<TableSettings, "id" | "name" | "isDropped">[],
): string[] {
  return tables
    .filter((table) => table.isDropped && !table.name?.startsWith(PLACEHOLDER_TABLE_PREFIX))
    .map(({ id, name = "" }) => `the deletion of the table ${name} (${id}), which would come back`);
}
