/**
 * Refuses a migration that would replace data on the target which exists nowhere else. A new move may replace only what earlier
 * moves have copied there, because the source has all of that. The files `earlier-*.ts` find those copies in the journals.
 */
import type { Problem } from "../../../engine/errors";
import {
  checkNoClients,
  checkNoZnodes,
  checkOpenServersUnused,
} from "../../../zookeeper/observation/check-unused";
import type { EnsembleFacts } from "../../../zookeeper/observation/observe";
import type { MigrationContext } from "../../state/context";
import { holdsCopy } from "../../state/custody";
import type { History } from "../../state/history";
import { classifyClients } from "../clients/clients";
import { checkOverwrittenWrites } from "../split-brain/overwritten-writes";
import { findHistoriesOfTarget } from "./earlier-migrations";
import { listCopiedTrees } from "./earlier-tree-copies";
import { findOwnerOfWholeCopy } from "./earlier-whole-copy";

/** Returns the problems that forbid replacing all the target's data. */
export async function checkTargetReplaceable(
  context: MigrationContext,
  facts: EnsembleFacts,
): Promise<Problem[]> {
  const target = context.runtime.ensemble("target");
  // An existing target, which somebody else has installed, must meet two more conditions.
  if (!target.managed) {
    // Its owner may be using it again, whatever the journal says of earlier moves.
    const problems = await checkOpenServersUnused(target, facts);
    if (problems.length > 0) return problems;
    // Until this migration has put its data on the servers, every znode there is the owner's.
    if (!mayHaveMigratedData(context.history)) return checkNoZnodes(target, facts);
  }
  return checkOnlyCopiesReplaced(context, facts);
}

/** Whether an existing target has the data of a finished migration, or may have some from an unfinished move. */
function mayHaveMigratedData(history: History): boolean {
  return holdsCopy(history) || history.pendingMove !== undefined;
}

/** Refuses a target that has clients, or data that no earlier move has copied there. */
async function checkOnlyCopiesReplaced(context: MigrationContext, facts: EnsembleFacts): Promise<Problem[]> {
  const target = context.runtime.ensemble("target");
  const [histories, { listed: allClients, foreign: foreignClients }] = await Promise.all([
    findHistoriesOfTarget(context),
    classifyClients(context, target, facts),
  ]);

  // If the target holds some migration's copy of a whole ensemble, only what clients have written since would be lost.
  // While this migration has an unfinished move, the target counts as holding its copy.
  const copyOwner = context.history.pendingMove ? context.history : findOwnerOfWholeCopy(histories, facts);
  if (copyOwner) {
    const overwritten = await checkOverwrittenWrites({ ...context, history: copyOwner }, "target");
    return [...checkNoClients(target, foreignClients), ...overwritten];
  }

  // Otherwise it must have no clients at all, and no znodes except for subtrees that a move by `tree` has copied.
  const copiedTrees = histories.flatMap(listCopiedTrees);
  return [...checkNoClients(target, allClients), ...(await checkNoZnodes(target, facts, copiedTrees))];
}
