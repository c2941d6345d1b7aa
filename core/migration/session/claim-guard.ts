/**
 * Keeps a session from changing an ensemble that belongs to another migration. A migration *claims* its two ensembles through
 * its journal, so the check reads the other migrations' journals on the hosts (`ownership/observe-claims.ts`).
 *
 * The check runs when the session begins. It passes over a host that is down, but that host may have another migration's
 * journal, and may return in the middle of the session. So the check is repeated before such a host is changed.
 */
import { Refusal, type Problem } from "../../engine/errors";
import type { Host } from "../../host/contract";
import { findClaimingMove } from "../ownership/claims";
import { readHostJournals } from "../ownership/found-migrations";
import { observeClaims } from "../ownership/observe-claims";
import type { MigrationContext } from "../state/context";
import type { Session } from "./session";

/** Another migration has one of the two ensembles. */
export class EnsembleClaimed extends Refusal {
  /** @param callerHasMoveToRollBack whether deleting the refused resource would have to roll back a move of its own */
  constructor(
    problems: readonly Problem[],
    readonly callerHasMoveToRollBack: boolean,
  ) {
    super(problems);
  }
}

/** Guards one session. */
export class ClaimGuard {
  /** Set by {@link checkAtStart}, which a session calls before it changes any host. */
  private context?: MigrationContext;
  /** The hosts whose journals no check has been able to read yet. */
  private uncheckedHosts: readonly string[] = [];

  /**
   * @throws EnsembleClaimed if another migration has one of the ensembles
   * @throws Refusal if that cannot be ruled out, because reading the journals has failed on hosts that are needed
   */
  async checkAtStart(session: Session, context: MigrationContext): Promise<void> {
    const { conflicts, problems, unread } = await observeClaims(context);
    if (conflicts.length > 0) throw new EnsembleClaimed(conflicts, await hasMoveToRollBack(session, context));
    // Without conflicts, the problems are the failed reads.
    if (problems.length > 0) throw new Refusal(problems);
    this.context = context;
    this.uncheckedHosts = unread;
  }

  /**
   * Repeats the check until it has covered this host. The host may fail again just after it has answered, so one round may
   * not be enough.
   * @throws Refusal if another migration has claimed an ensemble, or the host's own error if it is still unreadable
   */
  async checkBeforeChange(host: Host): Promise<void> {
    if (!this.context) return;
    while (this.uncheckedHosts.includes(host.name)) {
      await requireJournalsReadable(host);
      const { conflicts, unread } = await observeClaims(this.context);
      if (conflicts.length > 0) throw new Refusal(conflicts);
      this.uncheckedHosts = this.uncheckedHosts.filter((name) => unread.includes(name));
    }
  }
}

/** Whether this migration has begun a move, and no other Pulumi resource has taken the migration over (`owner.ts`). */
async function hasMoveToRollBack(session: Session, { history }: MigrationContext): Promise<boolean> {
  const otherOwner = await session.findOtherOwner("migration");
  return otherOwner === undefined && findClaimingMove(history) !== undefined;
}

/** @throws the host's own error, which says why it cannot be read */
async function requireJournalsReadable(host: Host): Promise<void> {
  await readHostJournals(host);
}
