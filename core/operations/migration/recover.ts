/**
 * `pulumi-zookeeper recover`: ends the write pause of an interrupted cutover. It never plans a move or repoints a consumer.
 *
 * A cutover pins the old ensemble's servers, which keeps them from serving for good, and then commits, which opens the new ensemble
 * to clients. If it is interrupted in between, neither ensemble accepts writes.
 *
 * 1. If a cutover was interrupted, finish or undo its move (`settle-cutover.ts`).
 * 2. Otherwise complete the last cutover on the hosts that were down at the time (`missed-hosts.ts`).
 * 3. Verify that writes have resumed.
 */
import { MigrationError } from "../../engine/errors";
import { advise, UP } from "../../engine/remedy";
import { omitLossTokens, type MigrationArgs } from "../../migration/inputs/args";
import { requireMovesJournaled } from "../../migration/prepare/missing-journal";
import { withMigrationSession, type MigrationSession } from "../../migration/session/open";
import type { Caller } from "../../migration/session/progress";
import { withShortConnectTimeouts } from "../../migration/session/short-timeouts";
import { toDeclaredConsumers } from "../../migration/state/context";
import type { History } from "../../migration/state/history";
import { findWritePauseInJournal } from "../../migration/state/write-pause";
import { verifyMigration, type Verification } from "../../migration/verification/verification";
import { awaitConfirmedWrite } from "../../zookeeper/server/probe";
import { completeOnMissedHosts } from "./missed-hosts";
import { settleInterruptedCutover } from "./settle-cutover";

/** How long the recovered ensemble may take to confirm a test write. */
const CONFIRM_TIMEOUT_MS = 30_000;

/** A recovery has done all that it may do, and writes are still paused. Repeating it does not help. */
export class RecoveryIncomplete extends MigrationError {}

/** @throws RecoveryIncomplete if ZooKeeper or a consumer still cannot write */
export function recoverWrites(configured: MigrationArgs, caller: Caller): Promise<void> {
  return withRecoverySession(configured, caller, async (session) => {
    await requireMovesJournaled(await session.readContext());
    const wasInterrupted = await settleInterruptedCutover(session);
    const hasActed = wasInterrupted || (await completeOnMissedHosts(session));
    if (!hasActed) session.progress.log("no cutover was interrupted, and nothing was changed");
    await requireWritesResumed(session, { sendsTestWrite: hasActed });
  });
}

/**
 * Takes the lock for a recovery. The session accepts no loss, because its arguments are those of the last `up`, and may have a token
 * that the operator has removed since. It also gives up quickly on hosts that are down, because clients are waiting.
 */
export function withRecoverySession<T>(
  args: MigrationArgs,
  caller: Caller,
  act: (session: MigrationSession) => Promise<T>,
): Promise<T> {
  return withMigrationSession(omitLossTokens(withShortConnectTimeouts(args)), caller, act);
}

/**
 * @param options.sendsTestWrite false for an ensemble that the recovery has not touched
 * @throws RecoveryIncomplete if ZooKeeper or a consumer still cannot write
 */
export async function requireWritesResumed(
  session: MigrationSession,
  { sendsTestWrite }: { readonly sendsTestWrite: boolean },
): Promise<void> {
  const { progress } = session;
  const context = await session.readContext();
  const verification = await verifyMigration(context, { isEndOfOperation: true });
  const { side, findings } = verification;

  const problems = findings.filter(({ level }) => level === "critical").map(({ text }) => text);
  if (problems.length === 0 && sendsTestWrite) problems.push(...(await checkTestWrite(verification)));
  if (problems.length === 0) progress.log(`the ${side} accepts writes`);

  problems.push(...describeJournaledPause(context.history, session.args));
  if (problems.length > 0) throw createIncompleteError(problems);
  if (sendsTestWrite)
    progress.writes?.({ state: "resumed", subject: `ZooKeeper on the ${side}`, at: new Date() });
}

async function checkTestWrite({ side, open }: Verification): Promise<string[]> {
  const servers = open.map(({ server }) => server);
  if (await awaitConfirmedWrite(servers, CONFIRM_TIMEOUT_MS)) return [];
  return [`The ${side} has confirmed no test write. Check its servers' logs.`];
}

/** Only the journal shows a pause such as a consumer's. What it says about frozen servers is ignored, as they were just observed. */
function describeJournaledPause(history: History, args: MigrationArgs): string[] {
  const pause = findWritePauseInJournal(history, toDeclaredConsumers(args));
  if (!pause || pause.cause === "frozen servers") return [];
  return [`${pause.headline}.`];
}

function createIncompleteError(problems: readonly string[]): RecoveryIncomplete {
  return new RecoveryIncomplete("writes-not-recovered", problems.join("\n"), {
    advice: advise`${"\n"}The recover command only ends an interrupted cutover, and does not switch consumers to another ensemble. Fix what is listed above, and run ${UP} to finish the rest.`,
  });
}
