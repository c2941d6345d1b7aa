/**
 * Part of handing an existing target back to its owner: gives its servers the data that they had before the migration,
 * and sets the migration's copy aside.
 *
 * A move disables a server that it stops, by putting a marker into `version-2` that prevents a start
 * (`server/disable.ts`). Only servers that are still disabled are touched. Any other has been enabled by its owner, and
 * may have clients by now.
 */
import { z } from "zod";
import { askEach, selectUnconfirmed } from "../../../engine/ask";
import { defineProblem, gatherOrRefuse, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { readForeignZnodes } from "../../observation/foreign-znodes";
import { backUpVersionDirs, restoreVersionDirs } from "../../server/data/backup";
import { removeKeptInvalidLogs } from "../../server/data/kept-copies";
import { formatDisableCommand } from "../../server/disable";
import { formatServers, type Ensemble, type Server } from "../../server/ensemble";
import { hasServingQuorum } from "../../server/quorum";
import { createAlwaysApplyObserver, defineEnsembleStep, nameParam } from "../definition/define-step";

/** @param takeOverRun the id of the run that has set the servers' own data aside */
export function restoreOwnDataStep(ensemble: Ensemble, takeOverRun: string): Step {
  return restoreOwnData.step({ ensemble }, { params: { takeOverRun } });
}

export const restoreOwnData = defineEnsembleStep({
  kind: "zk.restoreOwnData",
  id: "restore own data",
  role: "cleanup",
  params: z.object({ takeOverRun: nameParam }),
  describe: ({ ensemble }) => ({
    action: `set the copied data aside on ${formatServers(ensemble)}, and restore their own version-2`,
  }),
  observe: createAlwaysApplyObserver("restored", "not restored yet"),
  async apply({ ensemble, params: { takeOverRun }, run }) {
    await gatherOrRefuse(ensemble.servers.map((server) => restoreServer(server, { takeOverRun, run })));
    if (!(await hasServingQuorum(ensemble))) await requireNoCopyLeft(ensemble);
  },
});

async function restoreServer(
  server: Server,
  { takeOverRun, run }: { readonly takeOverRun: string; readonly run: string },
): Promise<void> {
  if (!(await server.isDisabled())) return;
  await server.stop({ disable: true });
  await restoreVersionDirs(server, takeOverRun);
  // The server's own data had no znodes, or it would not have been taken over. If there are znodes now, the owner has deleted
  // the backup, so nothing was restored and the migration's copy is still in place. Exchange it for an empty `version-2`.
  if (await mayHaveZnodes(server)) await backUpVersionDirs(server, run);
  // The marker that disables the server has moved away with the replaced `version-2`, so put it into the new one.
  await server.disable();
  await removeKeptInvalidLogs(server);
}

/** Whether the server's files hold any znode besides ZooKeeper's own, or are too corrupt to tell. */
async function mayHaveZnodes({ host, ensemble }: Server): Promise<boolean> {
  const znodes = await readForeignZnodes(host, ensemble, []);
  return znodes === undefined || znodes.length > 0;
}

/**
 * Refuses if a server that was skipped still has znodes. When the stopped ensemble starts, that server would win the
 * election, and the owner would get the migration's outdated copy.
 */
async function requireNoCopyLeft({ servers, dataLogDir }: Ensemble): Promise<void> {
  // A server that cannot be asked counts as one with znodes.
  const isEmpty = async (server: Server) => !(await mayHaveZnodes(server));
  const holders = selectUnconfirmed(await askEach(servers, isEmpty), Boolean);
  if (holders.length > 0) throw new Refusal([copyLeftProblem(holders, dataLogDir)]);
}

const copyLeftProblem = defineProblem(
  "hand-back-copy-left",
  (servers: readonly Server[], dataLogDir: string) => ({
    where: formatServers({ servers }),
    message:
      "somebody has enabled these servers of the target since the rollback, and their files have znodes.",
    fix:
      "If that is only the migration's outdated copy, stop them, and run there: " +
      `${formatDisableCommand(dataLogDir)}. Then run the same command again, which sets those files aside.`,
  }),
);
