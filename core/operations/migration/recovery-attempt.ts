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
 * An attempt does either the first or the second, and then the third.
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
  /** Whether any attempt so far has found work. */
  hasFoundWork = false;

  constructor(private readonly goal: RecoveryGoal) {}

  /** @throws MigrationError unless no work is left, and writes have resumed */
  async attempt(session: MigrationSession): Promise<void> {
    const hadWork = this.hasWork(await session.readContext());
    if (hadWork) this.hasFoundWork = true;

    const wasInterrupted = await settleInterruptedCutover(session, this.goal.rollbackConsent);
    if (!wasInterrupted) await completeOnMissedHosts(session);
    await resumePausedConsumers(session);

    // The calls above throw if they cannot settle the cutover or repoint a consumer, but they skip hosts that are still
    // down. So any work that is left now is on missed hosts.
    const context = await session.readContext();
    if (this.hasWork(context)) throw createHostsMissedError(listMissedHosts(context));

    if (hadWork) {
      // The attempt has changed servers or consumers, so a test write has to prove the result.
      await requireWritesResumed(session, { sendsTestWrite: true });
    } else if (listPausedConsumers(context).length > 0) {
      // Consumers that are left to another process are no work for this recovery. But it must not report success while they are paused.
      await requireWritesResumed(session, { sendsTestWrite: false });
    }
  }

  hasWork(context: MigrationContext): boolean {
    if (isCutoverUnfinished(context)) return true;
    return this.goal.awaitsEveryHost && listMissedHosts(context).length > 0;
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
