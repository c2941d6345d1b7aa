/**
 * Asks for consent before a migration is finalized without old hosts that may have newer writes than the target.
 *
 * The old hosts alone are a quorum of the journal, so a rollback can complete without the target's hosts learning of
 * it. If the user then declares at least half of the old hosts gone for good ("retired", see `retired-source.ts`), the
 * remaining journal may wrongly show the data on the target. There are two signs of such a rollback, and a check for
 * each:
 * - The remaining journal shows the beginning of a rollback: {@link requireRollbackUndoable}.
 * - Pulumi's state says that the source is active: {@link checkRetiringSourceWithData}.
 */
import type { Loss } from "../../engine/consent";
import { defineProblem, Refusal, type Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { advise, OR, repair, unset, UP, type Advice } from "../../engine/remedy";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import { isHalfOfSourceRetired } from "../inputs/args";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";

/**
 * Checks that finalizing may undo an interrupted rollback without the old hosts, which alone know how it has ended.
 * - If the target does not serve, the rollback may have fenced it and switched to the source. The target is then never
 *   reopened, whatever the user accepts.
 * - If the target serves, this rollback cannot have committed. But the target's hosts may have been switched off for a
 *   while, and a second rollback may have started the source meanwhile. So the user must give up any writes that the
 *   source has accepted.
 *
 * @throws Refusal unless the target serves, and the user has accepted that loss
 */
export async function requireRollbackUndoable({ runtime, args, history }: MigrationContext): Promise<void> {
  const rollback = findInterruptedRollback(history);
  if (!rollback || !isHalfOfSourceRetired(args)) return;

  const { retiredHosts = [] } = args;
  const doesTargetServe = await hasServingQuorum(runtime.ensemble("target"));
  if (!doesTargetServe) throw new Refusal([targetMayBeFencedProblem(retiredHosts)]);

  const loss = describeRetiredWrites(retiredHosts, rollback.id);
  if (!runtime.consent.accepts(loss))
    throw new Refusal([rollbackUnknownProblem(retiredHosts, runtime.consent.offer(loss))]);
}

function findInterruptedRollback({ pendingMove, isSettledOn }: History): Run | undefined {
  if (!pendingMove) return undefined;
  // A move stays pending after its undo if some hosts were unreachable, but the target then counts as settled.
  const isAlreadyUndone = isSettledOn("target");
  const { to, standby } = pendingMove.plan.operation;
  const isRollback = to === "source" && !standby;
  return isRollback && !isAlreadyUndone ? pendingMove : undefined;
}

/**
 * Refuses to retire the source without consent to the loss of its writes. Call this only if the last successful
 * `pulumi up` had `active: source`.
 * @param previousUp the arguments of that `pulumi up`, unvalidated
 */
export function checkRetiringSourceWithData(
  { runtime, args, history }: MigrationContext,
  previousUp: { readonly acceptLoss: unknown },
): Problem[] {
  if (!isHalfOfSourceRetired(args)) return [];
  const { retiredHosts = [] } = args;
  // Suppose that the user sets the token for this loss, but then brings the old hosts back and rolls back once more.
  // The remaining journal may look the same afterwards, so the token that is still set would accept a new loss. To
  // prevent that, the token depends on the tokens that were already set during the rollback.
  const loss = {
    ...describeRetiredWrites(retiredHosts, history.lastMoveId),
    evidence: previousUp.acceptLoss,
  };
  if (runtime.consent.accepts(loss)) return [];
  return [retiredWithDataProblem(retiredHosts, runtime.consent.offer(loss))];
}

function describeRetiredWrites(hosts: readonly string[], run: string | undefined): Loss {
  const outcome = `without any writes that only ${hosts.join(", ")} have, and you vouch that these hosts stay off`;
  return { kind: "retired-source", continues: "target", run, hosts, zxid: undefined, outcome };
}

const rollbackUnknownProblem = defineProblem(
  "rollback-outcome-unknown",
  (retired: readonly string[], offer: Advice) => ({
    where: "sourceRetired",
    message:
      "only the retired hosts can tell how the last rollback has ended. The source may have acknowledged writes since.",
    ...advise`Bring ${repair(retired, "the old hosts")} back, remove ${unset("finalized")}, and run ${UP}.
    ${OR}Or give up any such writes. ${offer}`,
  }),
);

const retiredWithDataProblem = defineProblem(
  "retired-source-has-data",
  (retired: readonly string[], offer: Advice) => ({
    where: "sourceRetired",
    message:
      "the old hosts cannot be retired, because the last successful pulumi up has left the data on the source.",
    ...advise`Remove ${unset("finalized")}, bring ${repair(retired, "the old hosts")} back, and run ${UP}. ${OR}Or restore a
    backup on other hosts. ${OR}Or, if the target serves, give up the source's writes. ${offer}`,
  }),
);

export function adviseOldHostsOrBackup(retired: readonly string[]): Advice {
  return advise`Bring ${repair(retired, "the old hosts")} back, remove ${unset("finalized")}, and run ${UP}.
    ${OR}If they are gone for good, restore a backup on other hosts, in a stack that has only a target.
    pulumi-zookeeper backup --side target saves the target's copy, which may lack the latest writes.`;
}

const targetMayBeFencedProblem = defineProblem(
  "rollback-may-have-committed",
  (retired: readonly string[]) => ({
    where: "sourceRetired",
    message:
      "the old hosts cannot be retired after an interrupted rollback while the target does not serve. " +
      "The rollback may already have switched to the source, which would then have the newest data.",
    ...adviseOldHostsOrBackup(retired),
  }),
);
