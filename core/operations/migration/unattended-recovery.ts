/**
 * Repeats `recover` without an operator until a cutover has ended: first in the run that has failed (`recover-after-failure.ts`),
 * then in its detached process. This file decides when to try again, and `recovery-attempt.ts` has what one attempt does.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { ask, askEach, assumeIfUnknown, isConfirmed, selectUnconfirmed } from "../../engine/ask";
import { formatHostList, MigrationError, Refusal } from "../../engine/errors";
import { showProgress } from "../../engine/progress";
import type { HostsByName } from "../../host/contract";
import { Deadline } from "../../host/deadline";
import { pingScript } from "../../host/reachable";
import { addressMovedProblem } from "../../host/taken-addresses";
import { LockHeld, LockLost } from "../../journal/lock-errors";
import { observeTakenAddresses } from "../../migration/discovery/moved-ip-addresses";
import type { MigrationArgs } from "../../migration/inputs/args";
import { toStepArguments } from "../../migration/inputs/step-arguments";
import { findLockHolder, groupJournalHosts } from "../../migration/session/lock-holder";
import { withMigrationRuntime } from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import { withShortConnectTimeouts } from "../../migration/session/short-timeouts";
import { withCurrentHistory } from "./known-journal";
import { withRecoverySession } from "./recover";
import { CutoverRecovery, isWorthRetrying } from "./recovery-attempt";

/** The delay between attempts doubles, because each one writes to the journal. A host that returns ends the delay. */
const RETRY_DELAY_MS = { first: 1_000, longest: 30_000 };

const HOST_POLL_MS = 2_000;

interface RecoveryOptions {
  /** No attempt begins after this time, or after the caller has cancelled. The time begins again after a command has had the lock. */
  readonly timeoutMs: number;
  /** Whether to go on until a minority that the cutover has missed is back, although the others serve. @default false */
  readonly awaitsEveryHost?: boolean;
}

/**
 * Each attempt has new connections, so no failure of SSH is remembered. It takes the lock from a standby, and yields it to an
 * operator's command. The recovery outlasts that command, which may fail or be killed before it has ended the pause.
 *
 * @returns false if no cutover was interrupted, or another run has settled it
 * @throws MigrationError the failure of the last attempt
 */
export async function recoverUnattended(
  configured: MigrationArgs,
  { cancelled, ...caller }: Caller,
  { timeoutMs, awaitsEveryHost = false }: RecoveryOptions,
): Promise<boolean> {
  const args = withShortConnectTimeouts(configured);
  // An operator who has set `active: target` again no longer wants the rollback, even if `acceptLoss` still has its token.
  const consent = args.active === "source" ? toStepArguments(args).consent : undefined;
  const recovery = new CutoverRecovery({ consent, awaitsEveryHost });
  const schedule = new RetrySchedule(timeoutMs);
  const showWaiting = (hosts: readonly string[]) => {
    const secondsLeft = Math.ceil(schedule.remainingMs() / 1000);
    showProgress(caller, `recovery: waiting for ${formatHostList(hosts)} (${secondsLeft} s left)`);
  };

  for (;;) {
    const downHosts = new DownHostWatch(args, showWaiting);
    try {
      await withRecoverySession(args, { ...caller, rank: "recovery" }, (session) =>
        downHosts.failOnReturn(recovery.attempt(session)),
      );
      return recovery.hasActed;
    } catch (error) {
      if (!(error instanceof MigrationError) || !isWorthRetrying(error)) throw error;
      // Another run may have ended the pause in the meantime.
      const hasEnded = await ask(withCurrentHistory(args, (context) => !recovery.isDue(context)));
      if (isConfirmed(hasEnded)) return recovery.hasActed;

      const failure = error instanceof LockHeld ? await explainHeldLock(args, error) : error;
      // The time begins again while an operator's command has the lock. It does not for another recovery, because two
      // recoveries would then prolong each other for ever.
      if (await hasGivenWayToCommand(args, failure)) schedule.restart();
      if (cancelled?.aborted || schedule.remainingMs() === 0) throw failure;

      showProgress(caller, `recovery: will try again: ${formatErrorHeadline(failure)}`);
      await downHosts.sleepUntilReturn(schedule.takeDelayMs());
    } finally {
      downHosts.stop();
    }
  }
}

/**
 * Watches the hosts that are down when an attempt begins. An attempt does not dial a host again once it has found it
 * down, but clients may be waiting for that host. So the return of one cuts both the attempt and the following delay short.
 */
class DownHostWatch {
  private readonly stopped = new AbortController();
  private readonly rejectsOnReturn: Promise<never>;

  constructor(args: MigrationArgs, showWaiting: (hosts: readonly string[]) => void) {
    this.rejectsOnReturn = rejectWhenHostReturns(args, this.stopped.signal, showWaiting);
    // The promise may reject while nothing awaits it, which must not count as an unhandled rejection.
    this.rejectsOnReturn.catch(() => undefined);
  }

  /** Awaits the attempt. @throws MigrationError `recovery-host-returned` if a host returns first */
  failOnReturn<Result>(attempt: Promise<Result>): Promise<Result> {
    return Promise.race([attempt, this.rejectsOnReturn]);
  }

  /** Sleeps for `maxMs`, or until a host has returned, which is no error here. */
  async sleepUntilReturn(maxMs: number): Promise<void> {
    await ask(this.failOnReturn(sleep(maxMs, undefined, { signal: this.stopped.signal })));
  }

  stop(): void {
    this.stopped.abort();
  }
}

/** The time that is left for attempts, and the delay before the next one. */
class RetrySchedule {
  private deadline: Deadline;
  private delayMs = RETRY_DELAY_MS.first;

  constructor(private readonly timeoutMs: number) {
    this.deadline = new Deadline(timeoutMs);
  }

  remainingMs(): number {
    return this.deadline.remaining();
  }

  restart(): void {
    this.deadline = new Deadline(this.timeoutMs);
    this.delayMs = RETRY_DELAY_MS.first;
  }

  /** Returns the next delay, which ends by the deadline, and doubles the one after it. */
  takeDelayMs(): number {
    const delayMs = Math.min(this.delayMs, this.remainingMs());
    this.delayMs = Math.min(2 * this.delayMs, RETRY_DELAY_MS.longest);
    return delayMs;
  }
}

/** Shortens an error to its first line. A line that ends with a colon only introduces the next, which is then included. */
export function formatErrorHeadline({ text }: MigrationError): string {
  const lines = text
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "");
  const lastIndex = lines.findIndex((line) => !line.endsWith(":"));
  if (lastIndex === -1) return lines.join(" ").replace(/:$/, "");
  return lines.slice(0, lastIndex + 1).join(" ");
}

/**
 * Whether the attempt has failed because an operator's command has taken the lock, or holds it. That command may belong
 * to another stack, because a host has one lock for all.
 */
async function hasGivenWayToCommand(args: MigrationArgs, failure: MigrationError): Promise<boolean> {
  if (failure instanceof LockLost) return failure.wasYielded;
  if (!(failure instanceof LockHeld)) return false;
  const holder = await withMigrationRuntime(args, (runtime) =>
    findLockHolder(groupJournalHosts({ runtime, args })),
  );
  return holder?.rank === "command";
}

/**
 * If an IP address has moved since the run began, the logins of two hosts may reach the same machine, and the attempt
 * is then blocked by its own lock. Returns an error that says so in that case, and otherwise `error`.
 */
async function explainHeldLock(args: MigrationArgs, error: LockHeld): Promise<MigrationError> {
  const taken = assumeIfUnknown(await ask(observeTakenAddresses(args, args)), []);
  const problems = taken.filter(({ takesLogin }) => takesLogin).map(addressMovedProblem);
  return problems.length > 0 ? new Refusal(problems) : error;
}

/** Polls the hosts that are unreachable now, and rejects once one of them answers. Never settles if all are reachable. */
async function rejectWhenHostReturns(
  args: MigrationArgs,
  signal: AbortSignal,
  showWaiting: (hosts: readonly string[]) => void,
): Promise<never> {
  const downHosts = await withMigrationRuntime(args, (runtime) =>
    listUnreachable(runtime, runtime.hostNames),
  );
  if (downHosts.length === 0) return new Promise(() => undefined);
  signal.throwIfAborted();
  showWaiting(downHosts);
  for (;;) {
    await sleep(HOST_POLL_MS, undefined, { signal });
    const stillDown = await withMigrationRuntime(args, (runtime) => listUnreachable(runtime, downHosts));
    if (stillDown.length < downHosts.length)
      throw new MigrationError(
        "recovery-host-returned",
        `one of ${downHosts.join(", ")} is reachable again, so the recovery has to start over.`,
      );
  }
}

async function listUnreachable(hosts: HostsByName, names: readonly string[]): Promise<string[]> {
  return selectUnconfirmed(await askEach(names, (name) => hosts.host(name).query(pingScript, {})));
}
