/**
 * A move by the strategy `tree` or `none` needs a target that serves. This file finds out whether a target that we manage is
 * stopped instead, so that the plan has to start it first.
 */
import { askEach, RETHROW_FAILED, selectConfirmed } from "../../../engine/ask";
import { movesWholeEnsemble } from "../../../engine/route";
import { isManaged } from "../../../zookeeper/config/target";
import { listServerNames } from "../../../zookeeper/server/ensemble";
import type { StoppedTarget } from "../../../zookeeper/steps/tree/start-target";
import type { MigrationContext } from "../../state/context";
import { isMoveToTarget } from "./earlier-migrations";

/**
 * Finds out whether a move has to start the target first, and which of its servers have outdated data.
 *
 * It decides from the causes of a stop, and never looks at whether the servers run. The preview may see a target that is not
 * installed yet, and `up` must make the same plan once it is.
 *
 * @returns undefined unless the target waits for a move to start it
 */
export async function findStoppedTarget({
  runtime,
  args,
  history,
}: MigrationContext): Promise<StoppedTarget | undefined> {
  if (!isManaged(args.target)) return undefined;
  const target = runtime.ensemble("target");
  const answers = await askEach(target.servers, (server) => server.isDisabled(), RETHROW_FAILED);
  const disabled = selectConfirmed(answers).map(({ name }) => name);

  // If a quorum cannot form without disabled servers, a rollback has left this target. Every server is then outdated,
  // even one that the rollback failed to disable.
  const enabledCount = target.servers.length - disabled.length;
  if (enabledCount < target.quorum) return { outdated: listServerNames(target) };

  // If only a few servers are disabled, only their data is outdated.
  if (disabled.length > 0) return { outdated: disabled };

  // With `startsWithData`, the installation does not start the servers, but leaves that to a move.
  if (args.target.startsWithData) return { outdated: [] };

  // An earlier move of the whole ensemble must have been undone: had it finished, the rollback since would have disabled
  // the servers. An undo leaves them stopped, with their original files.
  const lastRoute = history.runs.findLast(isMoveToTarget)?.plan.route;
  if (lastRoute && movesWholeEnsemble(lastRoute)) return { outdated: [] };

  return undefined;
}
