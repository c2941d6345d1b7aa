/**
 * `pulumi-zookeeper recover`: ends the write pause of an interrupted cutover. It resumes the move if its commit is in the
 * journal, and undoes it otherwise, just as the next `up` would. It never plans a move or repoints a consumer.
 */
import { getOppositeSide } from "../../engine/advice";
import { MigrationError } from "../../engine/errors";
import { isPastPointOfNoReturn } from "../../engine/execute";
import type { Move } from "../../engine/operation";
import { advise, UP } from "../../engine/remedy";
import { CannotUndo } from "../../engine/undo";
import { awaitConfirmedWrite } from "../../zookeeper/server/probe";
import { arm } from "../../zookeeper/steps/fence/arm";
import { requirePausedConsumersDeclared } from "../preflight/check-consumers";
import { checkResume, requireHostNamesUnchanged } from "../session/check-run";
import { ignoreConsents } from "../session/consent";
import { withMigrationSession } from "../session/open";
import type { Caller } from "../session/progress";
import { shortenConnectTimeouts } from "../session/runtime";
import type { Session } from "../session/session";
import { findWritePauseInJournal } from "../session/status";
import type { MigrationArgs, WrittenMigration } from "../state/args";
import { hasArmed, hasFenced, readHistory, type History, type OperationRun } from "../state/history";
import { buildRecoveryOptions, withdrawUnsafeCommit } from "./move";
import { undoToleratingDestinationFailures, withMoveRecovery } from "./move-recovery";
import { verifyMigration } from "./verification";

const CONFIRM_TIMEOUT_MS = 30_000;

/**
 * Accepts no loss, whatever the arguments say.
 * @throws MigrationError `writes-not-recovered` if ZooKeeper or a consumer still cannot write
 */
export function recoverWrites(configured: MigrationArgs, caller: Caller): Promise<void> {
  return withRecoverySession(configured, caller, async (session, args) => {
    const hasActed = await settleInterruptedCutover(session, args);
    if (!hasActed) session.progress.log("no cutover was interrupted, and nothing was changed");
    await requireWritesResumed(session, args, hasActed);
  });
}

export function withRecoverySession(
  args: MigrationArgs,
  caller: Caller,
  act: (session: Session, args: MigrationArgs) => Promise<void>,
): Promise<void> {
  return withMigrationSession(ignoreConsents(withShortConnectTimeouts(args)), caller, act);
}

/** Clients must not wait for a host that is down, which may be why the cutover was interrupted. */
export function withShortConnectTimeouts<Args extends WrittenMigration>(args: Args): Args {
  const { source, target } = args;
  return {
    ...args,
    source: { ...source, hosts: shortenConnectTimeouts(source.hosts) },
    target: { ...target, hosts: shortenConnectTimeouts(target.hosts) },
  };
}

/** @returns false if the journal has no interrupted cutover */
export async function settleInterruptedCutover(session: Session, args: MigrationArgs): Promise<boolean> {
  const readInterrupted = async () => findInterruptedCutover(readHistory(await session.runs()));
  const interrupted = await readInterrupted();
  if (!interrupted) return false;
  requireHostNamesUnchanged(interrupted, args);
  const { to } = interrupted.plan.operation;
  // Asking for the origin withdraws a commit whose destination has failed before it opened.
  await withdrawUnsafeCommit(session, { ...args, active: getOppositeSide(to) });

  const options = buildRecoveryOptions(args, to);
  const run = (await readInterrupted()) ?? interrupted;
  if (isPastPointOfNoReturn(run)) {
    checkResume(run, args);
    await withMoveRecovery(session, options, () => session.resume(run));
    return true;
  }
  // The undo would end the run, and with it the only record of that consumer's pause.
  requirePausedConsumersDeclared(args, readHistory(await session.runs()));
  session.progress.log(`the move to the ${to} was not committed, and is undone`);
  try {
    await undoToleratingDestinationFailures(session, run, options.destinationHosts);
    return true;
  } catch (error) {
    if (!(error instanceof CannotUndo)) throw error;
    // The journal now shows the move as past its point of no return.
    session.progress.log(error.message);
    return settleInterruptedCutover(session, args);
  }
}

/** Returns the unfinished move if it may have frozen servers, or if its undo has yet to resume the writers. */
function findInterruptedCutover({ pendingMove: run }: History): OperationRun<Move> | undefined {
  return run && arm.isIn(run.plan) && (hasArmed(run) || (run.isUndoing && hasFenced(run))) ? run : undefined;
}

/** @param confirms whether to send a test write, which is avoided on an ensemble that was not touched */
export async function requireWritesResumed(
  session: Session,
  args: MigrationArgs,
  confirms: boolean,
): Promise<void> {
  const { runtime, progress } = session;
  const history = readHistory(await session.runs());
  const { side, open, findings } = await verifyMigration(
    { runtime, args, history },
    { awaitsElection: true },
  );
  const problems = findings.filter(({ level }) => level === "critical").map(({ text }) => text);
  const servers = open.map(({ server }) => server);
  if (problems.length === 0 && confirms && !(await awaitConfirmedWrite(servers, CONFIRM_TIMEOUT_MS)))
    problems.push(`The ${side} has confirmed no test write. Check its servers' logs.`);
  if (problems.length === 0) progress.log(`the ${side} accepts writes`);

  const consumers = args.consumers.map(({ name }) => name);
  const pause = findWritePauseInJournal(history, consumers, args.abandonedConsumers);
  if (pause && !pause.isUncertain) problems.push(`${pause.headline}.`);
  if (problems.length === 0) return;
  throw new MigrationError("writes-not-recovered", problems.join("\n"), {
    advice: advise`${"\n"}recover only ends a cutover. For the rest, run ${UP}.`,
  });
}
