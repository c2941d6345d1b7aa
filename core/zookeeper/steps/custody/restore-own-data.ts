/**
 * Part of handing an existing target back to its owner: gives its servers the data that they had before the migration.
 *
 * When the migration took a server over, it renamed the server's `version-2` directories to a backup. That data had no
 * znodes, or the server would have been refused. By now `version-2` holds the migration's copy, and the move away from
 * the target has disabled the server. This step swaps the two back. It deletes no data, because the copy is kept under
 * another name.
 *
 * A server that is no longer disabled is skipped. Its owner has enabled it, and it may have clients by now.
 */
import { z } from "zod";
import { askEach, assumeIfUnknown } from "../../../engine/ask";
import { defineProblem, gatherOrRefuse, Refusal } from "../../../engine/errors";
import type { Step } from "../../../engine/step";
import { readForeignZnodes } from "../../observation/foreign-znodes";
import { backUpVersionDirs, restoreVersionDirs } from "../../server/data/backup";
import { removeKeptInvalidLogs } from "../../server/data/kept-copies";
import { formatDisableCommand } from "../../server/disable";
import { formatServers, type Ensemble, type Server } from "../../server/ensemble";
import { raiseEpochToConfig } from "../../server/epochs";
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
    // If a quorum serves, the owner is using the ensemble again, and its znodes are the owner's business.
    if (await hasServingQuorum(ensemble)) return;
    await requireNoCopyLeft(ensemble);
  },
});

/** Leaves the server stopped and disabled, with data that has no znodes. */
async function restoreServer(
  server: Server,
  { takeOverRun, run }: { readonly takeOverRun: string; readonly run: string },
): Promise<void> {
  if (!(await server.isDisabled())) return;

  // 1. Disabling only prevents the next start. If an earlier stop has failed, the server still runs.
  await server.stop({ disable: true });

  // 2. Set the copy aside, and rename the owner's backup to `version-2`. Without a backup, this does nothing.
  await restoreVersionDirs(server, takeOverRun);

  // 3. If there are still znodes, the owner has deleted the backup. Backing the copy up leaves an empty `version-2` instead.
  if (await mayHaveZnodes(server)) await backUpVersionDirs(server, run);

  // 4. The invalid log that disables the server was set aside together with the copy. Write such a log into the new
  // `version-2`, and delete the old log from the directories that were set aside.
  await server.disable();
  await removeKeptInvalidLogs(server);

  // 5. The epoch otherwise stays the owner's earlier one, so that the servers turn away a session which has seen the copy.
  await raiseEpochToConfig(server);
}

/** Whether the server's files hold any znode besides ZooKeeper's own, or are too corrupt to tell. */
async function mayHaveZnodes({ host, ensemble }: Server): Promise<boolean> {
  const ignoredTrees: never[] = [];
  const znodes = await readForeignZnodes(host, ensemble, ignoredTrees);
  const isUnreadable = znodes === undefined;
  return isUnreadable || znodes.length > 0;
}

/**
 * Refuses if any server has znodes, or cannot be asked. The restored servers have none, so this finds a skipped server
 * that still holds the migration's outdated copy. When the ensemble starts, that server would win the election, and
 * serve the copy.
 */
async function requireNoCopyLeft({ servers, dataLogDir }: Ensemble): Promise<void> {
  const holders: Server[] = [];
  for (const [server, answer] of await askEach(servers, mayHaveZnodes)) {
    if (assumeIfUnknown(answer, true)) holders.push(server);
  }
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
      `\`${formatDisableCommand(dataLogDir)}\`. Then run the same command again, which sets those files aside.`,
  }),
);
