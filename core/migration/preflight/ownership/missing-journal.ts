/** A journal may be emptied, deleted or restored from an old backup, so its silence does not prove that no data has moved. */
import { getOppositeSide } from "../../../engine/advice";
import { askEach, selectConfirmed } from "../../../engine/ask";
import { defineProblem, Refusal } from "../../../engine/errors";
import { getMigrationDirectory } from "../../../journal/state-directory";
import type { MigrationContext } from "../../state/context";
import { BUILT_IN_ZNODE_COUNT } from "../data/check-unused";

/** @throws Refusal if Pulumi's state or the servers show a move that the journal lacks */
export async function requireMovesJournaled(context: MigrationContext): Promise<void> {
  const { runtime, args, history } = context;
  if (history.finalized) return;
  const hasMove = history.runs.some(
    ({ plan: { operation } }) => operation.kind === "move" && !operation.standby,
  );
  if (args.isMovedInState && !hasMove) throw new Refusal([journalLacksMoveProblem(runtime.migration)]);
  if (!(await hasLeftActiveSide(context))) return;
  const evidence = `the ${history.active} is disabled and the ${getOppositeSide(history.active)} serves znodes`;
  throw new Refusal([journalLacksMoveProblem(runtime.migration, evidence)]);
}

async function hasLeftActiveSide({ runtime, history }: MigrationContext): Promise<boolean> {
  if (history.pendingMove || history.deferred.length > 0) return false;
  const active = runtime.ensemble(history.active);
  const disabled = await askEach(active.servers, (server) => server.isDisabled());
  const enabled = selectConfirmed(disabled, (isDisabled) => !isDisabled);
  if (selectConfirmed(disabled).length === 0 || active.includesQuorum(enabled)) return false;
  const statuses = await runtime.ensemble(getOppositeSide(active.side)).status();
  return statuses.some(({ answer }) => answer?.kind === "serving" && answer.nodeCount > BUILT_IN_ZNODE_COUNT);
}

export const journalLacksMoveProblem = defineProblem(
  "journal-lacks-move",
  (migration: string, evidence: string = "Pulumi's state has the data on the target") => ({
    where: getMigrationDirectory(migration),
    message: `${evidence}, but no host's journal has that move. Going by the journal could stop the only ensemble that has the data.`,
    fix:
      "Nothing was changed. Restore this directory on the hosts, and run the same command again. " +
      "Or give up the migration, and leave the servers as they are: pulumi stack rm --force. " +
      "If the target has the data, a new stack without source can take it over.",
  }),
);
