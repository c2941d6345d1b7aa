/**
 * One attempt of the unattended recovery (`unattended-recovery.ts`), and the questions that decide whether an attempt is due or
 * worth repeating. A cutover can leave three kinds of work behind, which an attempt does in this order:
 *
 * 1. The cutover was _interrupted_. The attempt finishes or undoes its move.
 * 2. The cutover has ended, but has _missed_ hosts: they were down during its commit or its undo, so their servers may still be
 *    pinned, or closed to clients. The attempt runs the deferred steps on the hosts that are back.
 * 3. The cutover has left consumers _paused_. The attempt repoints them to the side that has the data.
 *
 * `pulumi-zookeeper recover` (`recover.ts`) does only the first two.
 */
import { isCausedBy, requiresDecision } from "../../engine/advice";
import { ask } from "../../engine/ask";
import type { Consent } from "../../engine/consent";
import { HostUnreachable, MigrationError } from "../../engine/errors";
import { advise, repair } from "../../engine/remedy";
import { JournalUnavailable } from "../../journal/journal-unavailable";
import { LockHeld, LockLost, LockUnavailable } from "../../journal/lock-errors";
import type { MigrationArgs } from "../../migration/inputs/args";
import { EnsembleClaimed } from "../../migration/session/claim-guard";
import type { MigrationSession } from "../../migration/session/open";
import { listPausedConsumers, type MigrationContext } from "../../migration/state/context";
import { decideRecovery } from "../../migration/state/next-recovery";
import { verifyMigration } from "../../migration/verification/verification";
import { ConsumerCutOff, RepointFailed } from "../repoint/repoint-failure";
import { repointInOrder } from "../repoint/repoint-order";
import { getKnownJournal } from "./known-journal";
import { completeCutover, listMissedHosts } from "./missed-hosts";
import { RecoveryIncomplete, requireWritesResumed } from "./recover";
import { settleInterruptedCutover } from "./settle-cutover";

interface RecoveryGoal {
  /** The tokens with which a rollback onto the source's own files may be finished. */
  readonly consent: Consent | undefined;
  /** Whether a minority of hosts that has missed the cutover also counts as work. */
  readonly awaitsEveryHost: boolean;
}

/** The recovery of one cutover, which may take several attempts. */
export class CutoverRecovery {
  /** Whether any attempt has found work to do, even if it then failed. */
  hasActed = false;

  constructor(private readonly goal: RecoveryGoal) {}

  isDue(context: MigrationContext): boolean {
    if (isCutoverUnfinished(context)) return true;
    return this.goal.awaitsEveryHost && listMissedHosts(context).length > 0;
  }

  /** @throws MigrationError unless the cutover has ended, and writes have resumed */
  async attempt(session: MigrationSession): Promise<void> {
    const wasDue = this.isDue(await session.readContext());
    if (wasDue) this.hasActed = true;

    const wasInterrupted = await settleInterruptedCutover(session, this.goal.consent);
    if (!wasInterrupted) await completeCutover(session);
    await resumePausedConsumers(session);

    // The calls above throw if they cannot settle the cutover or repoint a consumer, but they skip hosts that are still
    // down. So any work that is left now is on missed hosts.
    const context = await session.readContext();
    if (this.isDue(context)) throw createHostsMissedError(listMissedHosts(context));
    await confirmWritesResumed(session, context, { wasDue });
  }
}

/** Whether, according to the journal, a cutover may still keep clients from writing. Contacts no host. */
export function isCutoverUnfinished(context: MigrationContext): boolean {
  if (hasMissedQuorum(context)) return true;
  const isInterrupted = decideRecovery(context) !== undefined;
  return isInterrupted || listResumableConsumers(context).length > 0;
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

/** Lists the paused consumers that this process may repoint to the side that has the data. */
export function listResumableConsumers(context: MigrationContext): MigrationArgs["consumers"] {
  const { args, history } = context;
  // The other process may have newer arguments, so the consumers are left to that process and to its own recovery.
  if (hasOtherProcessPlannedSince(args)) return [];
  return history.isSettledOn(history.active) ? listPausedConsumers(context) : [];
}

/**
 * Whether another process has planned a move or a repointing since this process last did. The history alone cannot tell, so this
 * process keeps a copy of the journal, and notes the entries that appear on the hosts although it has not written them.
 */
function hasOtherProcessPlannedSince(args: MigrationArgs): boolean {
  return getKnownJournal(args)?.hasForeignPlan === true;
}

/** Whether hosts, the network, the lock or the journal were unavailable. The work itself may then be repeated without an operator. */
export function isAccessFailure(error: unknown): boolean {
  const causes = [ConsumerCutOff, HostUnreachable, JournalUnavailable, LockHeld, LockLost, LockUnavailable];
  return isCausedBy(error, ...causes) && !requiresDecision(error);
}

/** Whether another attempt may succeed without an operator. */
export function isWorthRetrying(error: MigrationError): boolean {
  if (error instanceof EnsembleClaimed) return false;
  if (error instanceof RepointFailed) return isAccessFailure(error);
  return !(error instanceof RecoveryIncomplete);
}

async function resumePausedConsumers(session: MigrationSession): Promise<void> {
  const context = await session.readContext();
  const { active } = context.history;
  const consumers = listResumableConsumers(context);
  if (consumers.length === 0) return;
  await verifyBeforeResumingConsumers(context);

  // A consumer that fails must not keep the others paused.
  const failures: MigrationError[] = [];
  for (const consumer of consumers) {
    const request = { consumer, migration: { ...session.args, active }, to: active };
    const outcome = await ask(repointInOrder(session, request));
    if (outcome.state === "unknown") failures.push(outcome.error);
  }
  const failure = failures.find(isWorthRetrying) ?? failures[0];
  if (failure) throw failure;
}

/**
 * Verifies the active ensemble first. If it has lost its data and writers resumed on it, going back to the other side
 * would lose their new writes too.
 */
async function verifyBeforeResumingConsumers(context: MigrationContext): Promise<void> {
  const { side, findings, quorumFindings } = await verifyMigration(context, { isEndOfOperation: true });
  const critical = findings.filter(({ level }) => level === "critical");
  if (critical.length === 0) return;
  const findingLines = critical.map(({ text }) => text).join("\n");
  const message = `The consumers stay paused, because the ${side} cannot be used.\n${findingLines}`;
  // The recovery retries a missing quorum, which may return by itself. Any other critical finding needs an operator.
  if (critical.every((finding) => quorumFindings.includes(finding)))
    throw new MigrationError("no-quorum-yet", message);
  throw new RecoveryIncomplete("consumers-not-resumed", message);
}

/** @param options.wasDue whether this attempt has found work to do */
async function confirmWritesResumed(
  session: MigrationSession,
  context: MigrationContext,
  { wasDue }: { readonly wasDue: boolean },
): Promise<void> {
  // The attempt has changed servers or consumers, so a test write has to prove the result.
  if (wasDue) return requireWritesResumed(session, { sendsTestWrite: true });

  // Nothing was due, so the ensemble gets no test write. A consumer that this process may not repoint can be paused all the
  // same (see `listResumableConsumers`), and the recovery must then not report success.
  if (listPausedConsumers(context).length > 0) await requireWritesResumed(session, { sendsTestWrite: false });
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
