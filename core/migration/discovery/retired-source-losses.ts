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
 * - The remaining journal shows a rollback that has begun, but not ended. Only the retired hosts know whether it went
 *   on, or whether a second rollback followed while the target's hosts were off. See {@link checkInterruptedRollback}.
 * - Pulumi's state says that the source is active. See {@link checkRetiringSourceWithData}.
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
 * Finalizing would undo the interrupted rollback, and so declare the target's data to be current. That is refused if the
 * target does not serve, and needs consent if it does.
 */
export async function checkInterruptedRollback({
  runtime,
  args,
  history,
}: MigrationContext): Promise<Problem[]> {
  const rollback = findInterruptedRollback(history);
  if (!rollback || !isHalfOfSourceRetired(args)) return [];
  const { retiredHosts = [] } = args;

  // A target that does not serve may have been fenced by the rollback, which has then switched to the source.
  const doesTargetServe = await hasServingQuorum(runtime.ensemble("target"));
  if (!doesTargetServe) return [targetMayBeFencedProblem(retiredHosts)];

  // The target serves, so this rollback has not committed. But a second rollback may have, unseen by the target's hosts.
  const loss = buildRetiredWritesLoss(retiredHosts, rollback.id);
  if (runtime.consent.accepts(loss)) return [];
  return [rollbackUnknownProblem(retiredHosts, runtime.consent.offer(loss))];
}

function findInterruptedRollback(history: History): Run | undefined {
  // `pendingMove` is the move that still has steps to run or to undo.
  const { pendingMove } = history;
  if (!pendingMove) return undefined;
  const { to, standby } = pendingMove.plan.operation;
  // A standby for a rollback only copies data, and never makes the source serve.
  if (to !== "source" || standby) return undefined;
  // If the rollback was undone while some hosts were down, it stays pending until those hosts are cleaned up too. Its
  // outcome is known nevertheless: the clients are back on the target.
  const areClientsBackOnTarget = history.isSettledOn("target");
  return areClientsBackOnTarget ? undefined : pendingMove;
}

/** What Pulumi's state has recorded about the last successful `pulumi up`, if that has left the data on the source. */
interface LastUpOnSource {
  /** The consent tokens that were set then, unvalidated. */
  readonly acceptLoss: unknown;
}

/** Asks for consent to lose the source's writes, if the last successful `pulumi up` has left the data on the source. */
export function checkRetiringSourceWithData(
  { runtime, args, history }: MigrationContext,
  lastUpOnSource: LastUpOnSource | undefined,
): Problem[] {
  if (!lastUpOnSource || !isHalfOfSourceRetired(args)) return [];
  const { retiredHosts = [] } = args;
  const loss = withFreshToken(buildRetiredWritesLoss(retiredHosts, history.lastMoveId), lastUpOnSource);
  if (runtime.consent.accepts(loss)) return [];
  return [retiredWithDataProblem(retiredHosts, runtime.consent.offer(loss))];
}

/**
 * Makes sure that a token which was already set during the last `pulumi up` does not accept this loss. A token is a hash
 * of the loss, so including the earlier tokens in the loss always yields a new token.
 *
 * This matters if the user sets a token, gets the old hosts back after all, rolls back again, and loses them again. The
 * remaining journal then looks as it did the first time, although newer writes are at stake.
 */
function withFreshToken(loss: Loss, { acceptLoss }: LastUpOnSource): Loss {
  return { ...loss, evidence: acceptLoss };
}

function buildRetiredWritesLoss(hosts: readonly string[], run: string | undefined): Loss {
  return {
    kind: "retired-source",
    // The side whose data is served afterwards.
    continues: "target",
    run,
    hosts,
    // The lost writes cannot be read, so their zxid is unknown.
    zxid: undefined,
    // Completes the sentence "The target would continue …".
    outcome: `without any writes that only ${hosts.join(", ")} have, and you vouch that these hosts stay off`,
  };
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
