/**
 * Lists the tables of a ClickHouse server that must be protected when ZooKeeper restarts on older data (see `steps.ts`).
 *
 * A server has a main ZooKeeper ensemble, and may have auxiliary ones. Each replicated table uses one of them. An ensemble
 * is *moving* if its addresses are those of the migration's source or target, and *staying* otherwise. The tables of a
 * staying ensemble need no protection.
 */
import type { HostContext } from "../../driver";
import type { ClickHouseArgs } from "../args";
import { getLoadedConfig, readConfiguration } from "../configuration";
import { checkSeesAllTables, selectMovingReplicas } from "../health";
import { MAIN_ENSEMBLE } from "../loaded-config";
import { toClickHouseServer } from "../server";
import { splitMovingAndStayingEnsembles } from "../server-setup";
import type { Table } from "./held-tables";

interface AttachedTables {
  /** The attached replicated tables that may use a moving ensemble. */
  readonly tables: Table[];
  /** Whether the main ensemble is moving, and no auxiliary one is. Only then can the tables be rebuilt automatically. */
  readonly usesOnlyMain: boolean;
}

/** Sends no request to ZooKeeper, which may be down. */
export async function listAttachedTables(context: HostContext<ClickHouseArgs>): Promise<AttachedTables> {
  const server = toClickHouseServer(context);
  const configuration = await readConfiguration(context);
  const { moving, staying } = splitMovingAndStayingEnsembles(configuration);
  await checkSeesAllTables(server);

  // If no ensemble is recognized as moving, the server may know the migration's ensemble by other addresses. Any table
  // may then be affected, so none is left out.
  const excludedEnsembles = moving.length > 0 ? staying : [];
  const columns = "database, table, zookeeper_path, replica_name";
  const rows = await selectMovingReplicas(server, columns, excludedEnsembles);

  // The main ensemble's root znode serves for all tables, because `check.ts` refuses a rebuild without `usesOnlyMain`.
  const root = getLoadedConfig(configuration)?.roots.get(MAIN_ENSEMBLE) ?? "";
  const tables = rows.map(([database = "", table = "", path = "", replica = ""]) => ({
    database,
    table,
    path,
    root,
    replica,
  }));
  return { tables, usesOnlyMain: moving.length === 1 && moving[0] === MAIN_ENSEMBLE };
}
