/** The problem with which the rebuild of a ClickHouse table's metadata gives up, whichever of its stages has failed. */
import { defineProblem } from "../../../engine/errors";
import { getHeldTablesPath } from "./held-tables";
import { formatTable, type Replica } from "./tables";

export const notRebuiltProblem = defineProblem(
  "clickhouse-table-not-rebuilt",
  (replica: Replica, reason: string) => ({
    where: replica.server.host.name,
    message: `${formatTable(replica)} could not be rebuilt: ${reason}.`,
    fix:
      "Fix the cause, and run the same command again. Or finish that table by hand (docs/guides/backup.md), and delete " +
      `${getHeldTablesPath(replica.server)} on every replica first.`,
  }),
);
