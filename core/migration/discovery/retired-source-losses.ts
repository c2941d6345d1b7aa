/**
 * Asks for consent before a migration is finalized without old hosts that may have newer writes than the target.
 *
 * The danger arises like this:
 * 1. The target's hosts are down, and the user rolls back. The old hosts alone are a quorum of the journal, so the
 *    rollback can complete without the target's hosts learning of it.
 * 2. Clients write to the source.
 * 3. At least half of the old hosts are lost. The user declares them gone for good (*retired*, with the argument
 *    `sourceRetired`), and finalizes. The journal on the remaining hosts still shows the data on the target.
 *
 * Such a rollback may have left two signs, and there is a check for each:
 * - The remaining journal shows the beginning of a rollback, but no end: {@link checkInterruptedRollback}.
 * - Pulumi's state says that the source is active: {@link checkRetiringSourceWithData}.
 */
import type { Loss } from "../../engine/consent";
import { defineProblem, type Problem } from "../../engine/errors";
import type { Run } from "../../engine/journal";
import { advise, OR, repair, unset, UP, type Advice } from "../../engine/remedy";
import { hasServingQuorum } from "../../zookeeper/server/quorum";
import { isHalfOfSourceRetired } from "../inputs/args";
import type { MigrationContext } from "../state/context";
import type { History } from "../state/history";

/**
 * Finalizing first undoes an interrupted rollback, which would reopen the target. Only the retired hosts know how far
 * that rollback has really got, so this check goes by whether the target serves.
 */
export async function checkInterruptedRollback({
  runtime,
  args,
  history,
}: MigrationContext): Promise<Problem[]> {
  const rollback = findRollbackToUndo(history);
  if (!rollback || !isHalfOfSourceRetired(args)) return [];
  const { retiredHosts = [] } = args;

  // If the target does not serve, the rollback may have fenced it and switched to the source. No consent reopens it
  // then.
  const doesTargetServe = await hasServingQuorum(runtime.ensemble("target"));
  if (!doesTargetServe) return [targetMayBeFencedProblem(retiredHosts)];

  // The target serves, so this rollback has not committed. But the target's hosts may have been switched off for a
  // while, and a second rollback may have started the source meanwhile. The user must give up what clients may have
  // written there.
  const loss = describeRetiredWrites(retiredHosts, rollback.id);
  if (runtime.consent.accepts(loss)) return [];
  return [rollbackUnknownProblem(retiredHosts, runtime.consent.offer(loss))];
}

function findRollbackToUndo(history: History): Run | undefined {
  const { pendingMove } = history;
  if (!pendingMove) return undefined;
  const { to, standby } = pendingMove.plan.operation;
  // A standby for a rollback only copies data, and never makes the source serve.
  if (to !== "source" || standby) return undefined;
  // An undo that had to skip unreachable hosts leaves its rollback pending, although the clients are back on the
  // target.
  const areClientsBackOnTarget = history.isSettledOn("target");
  return areClientsBackOnTarget ? undefined : pendingMove;
}

/**
 * Refuses to retire the source without consent to the loss of its writes, if the last successful `pulumi up` has left
 * the data on the source.
 * @param storedOnSource the arguments of that `pulumi up`, unvalidated. Undefined if it has left the data on the target
 */
export function checkRetiringSourceWithData(
  { runtime, args, history }: MigrationContext,
  storedOnSource: { readonly acceptLoss: unknown } | undefined,
): Problem[] {
  if (!storedOnSource || !isHalfOfSourceRetired(args)) return [];
  const { retiredHosts = [] } = args;
  // A consent token is a hash of the loss's fields, including `evidence`. A token must not fit a later loss, as it
  // could here:
  // 1. The user puts token A for this loss into `acceptLoss`, but then gets the old hosts back.
  // 2. The user rolls back once more, with A still set, and the target's hosts miss that rollback too.
  // 3. The old hosts are lost again. The remaining journal looks as before, so A would accept the loss of the new
  // writes.
  // The `acceptLoss` of the last `pulumi up` contains A in step 3 but not in step 1, so hashing it yields a new token
  // B.
  const loss = {
    ...describeRetiredWrites(retiredHosts, history.lastMoveId),
    evidence: storedOnSource.acceptLoss,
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
