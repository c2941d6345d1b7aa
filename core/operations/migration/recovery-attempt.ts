/**
 * One attempt of the unattended recovery, which ends a cutover that a failed or killed `pulumi up` has left unfinished.
 * `unattended-recovery.ts` repeats the attempt. A cutover can leave three kinds of work behind:
 *
 * | what is left                                                                     | what an attempt does                         |
 * | -------------------------------------------------------------------------------- | -------------------------------------------- |
 * | the cutover was _interrupted_                                                    | finishes or undoes its move                  |
 * | it has ended, but _missed_ hosts that were down, which may stay pinned or closed | runs their deferred steps, if they are back  |
 * | consumers are still _paused_                                                     | repoints them to the side that has the data  |
 *
 * An attempt does either the first or the second, and then the third. It does as much as it can, but it has to achieve only its _goal_,
 * which is that clients can write. So missed hosts may remain, if they are a minority and the caller does not await every host.
 *
 * If another process has planned a move or a repointing meanwhile, the paused consumers are left to that process, whose arguments may
 * be newer. They are then not _resumable_ here, and resuming them is no part of the goal.
 */
import type { Consent } from "../../engine/consent";
import { MigrationError } from "../../engine/errors";
import { advise, repair } from "../../engine/remedy";
import type { MigrationSession } from "../../migration/session/open";
import { listPausedConsumers, type MigrationContext } from "../../migration/state/context";
import { decideRecovery } from "../../migration/state/next-recovery";
import { completeOnMissedHosts, listMissedHosts } from "./missed-hosts";
import { requireWritesResumed } from "./recover";
import { listResumableConsumers, resumePausedConsumers } from "./resume-consumers";
import { settleInterruptedCutover } from "./settle-cutover";

interface RecoveryGoal {
  /** The tokens that allow the recovery to finish an interrupted rollback that gives up the target's data. */
  readonly rollbackConsent: Consent | undefined;
  /** Whether the recovery goes on until every missed host is back. Otherwise a quorum of each ensemble is enough. */
  readonly awaitsEveryHost: boolean;
}

/** The recovery of one cutover, which may take several attempts. */
export class CutoverRecovery {
  /** Whether any attempt so far has begun with the goal unmet. */
  wasNeeded = false;

  constructor(private readonly goal: RecoveryGoal) {}

  /** @throws MigrationError unless the goal is met, and writes have resumed */
  async attempt(session: MigrationSession): Promise<void> {
    const isNeeded = !this.isGoalMet(await session.readContext());
    if (isNeeded) this.wasNeeded = true;

    const wasInterrupted = await settleInterruptedCutover(session, this.goal.rollbackConsent);
    if (!wasInterrupted) await completeOnMissedHosts(session);
    await resumePausedConsumers(session);

    // The calls above throw if they cannot settle the cutover or repoint a consumer, but they skip hosts that are still down. So only
    // missed hosts can keep the goal unmet now.
    const context = await session.readContext();
    if (!this.isGoalMet(context)) throw createHostsMissedError(listMissedHosts(context));

    // If the attempt had to restore writes, a test write has to prove the result.
    if (isNeeded) return requireWritesResumed(session, { sendsTestWrite: true });
    // Otherwise the recovery still must not report success while consumers are paused.
    const areConsumersLeftToOtherProcess = listPausedConsumers(context).length > 0;
    if (areConsumersLeftToOtherProcess) await requireWritesResumed(session, { sendsTestWrite: false });
  }

  /** Judges by the journal alone. */
  isGoalMet(context: MigrationContext): boolean {
    if (isCutoverUnfinished(context)) return false;
    return !this.goal.awaitsEveryHost || listMissedHosts(context).length === 0;
  }
}

/**
 * Whether, according to the journal, any of the three kinds of work may keep clients from writing. Missed hosts count only if they are
 * a quorum, because an ensemble serves without a minority. Contacts no host.
 */
export function isCutoverUnfinished(context: MigrationContext): boolean {
  return hasMissedQuorum(context) || isInterrupted(context) || listResumableConsumers(context).length > 0;
}

/** Whether the missed hosts include a quorum of the source, or a quorum of the target. */
function hasMissedQuorum(context: MigrationContext): boolean {
  const missedHosts = listMissedHosts(context);
  return (["source", "target"] as const).some((side) => {
    const ensemble = context.runtime.ensemble(side);
    const missedServers = ensemble.servers.filter(({ name }) => missedHosts.includes(name));
    return ensemble.includesQuorum(missedServers);
  });
}

function isInterrupted(context: MigrationContext): boolean {
  return decideRecovery(context) !== undefined;
}

function createHostsMissedError(hosts: readonly string[]): MigrationError {
  return new MigrationError(
    "cutover-hosts-missed",
    `${hosts.join(", ")}: the cutover could not be completed on these hosts.`,
    {
      advice: advise`Restore ${repair(hosts, "SSH access, and their servers")}.`,
    },
  );
}
