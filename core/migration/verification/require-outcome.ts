/**
 * Ends an operation while it still holds the lock: verifies its outcome (`verification.ts`), tells the user what was observed, and
 * fails if a finding is critical.
 *
 * Verifying compares a side's data with its baseline, the last zxid that it is known to have acknowledged. Where no move records
 * one, this file writes it to the journal.
 */
import { ask, RETHROW_FAILED } from "../../engine/ask";
import { formatFinding, MigrationError } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import { showProgress, type Progress } from "../../engine/progress";
import { advise, repair, SAME_COMMAND } from "../../engine/remedy";
import { buildStages } from "../../engine/step";
import { areWritesMissing, checkDataIntact } from "../../zookeeper/observation/data-intact";
import { toFinding, verifyServing } from "../../zookeeper/observation/verify-serving";
import { findHighestZxid, isLeader } from "../../zookeeper/protocol/srvr";
import { flushSnapshots } from "../../zookeeper/server/data/flush-snapshots";
import { formatServers, type ServerStatus } from "../../zookeeper/server/ensemble";
import {
  checkReconnected,
  checkReconnectedStep,
  describeReconnected,
} from "../../zookeeper/steps/cutover/check-reconnected";
import { getRecordedEnsemble } from "../inputs/sides";
import { describeBaselineLoss, findDataBaseline } from "../preflight/data/data-baseline";
import type { MigrationSession } from "../session/open";
import { listStaleTargetHosts } from "../session/read-journal";
import type { Session } from "../session/session";
import { hasDisconnectedConsumer, listUnsettledConsumers, type MigrationContext } from "../state/context";
import { findServingSide, type History } from "../state/history";
import { verifyMigration, type Verification } from "./verification";

/**
 * Ends a migration, a rollback, an undo or a finalization.
 *
 * @param failure the error that made the operation undo its move, if there was one
 * @throws MigrationError `outcome-not-verified` if a finding is critical
 */
export async function requireOutcomeVerified(session: MigrationSession, failure?: Error): Promise<void> {
  if (failure) {
    await verifyAndReport(session, `${failure.message}\nThe move was undone.`);
    return;
  }
  if (session.args.acceptLoss) await acceptMissingWrites(session);
  const verified = await verifyAndReport(session);
  if (!verified) return;
  const { context, side, open } = verified;
  await reportReconnectedClients(session, context.history);
  if (side === "target" && lacksTreeCopyBaseline(context)) await recordBaseline(session, side, open);
}

/** The side that serves, and those of its servers that are open to clients. */
interface VerifiedOutcome extends Pick<Verification, "side" | "open"> {
  readonly context: MigrationContext;
}

/**
 * @param preamble the first lines of the error, if a finding is critical
 * @returns undefined if nothing was ever changed, so that there is no outcome to report
 */
async function verifyAndReport(
  session: MigrationSession,
  preamble?: string,
): Promise<VerifiedOutcome | undefined> {
  const { progress } = session;
  const context = await session.readContext();
  if (context.history.runs.length === 0) return undefined;
  const { side, open, findings } = await verifyMigration(context, { awaitsElection: true });
  logFindingsOrThrow(progress, { side, open, findings }, preamble);
  if (!hasDisconnectedConsumer(context))
    progress.writes?.({ state: "verified", subject: `the ${side} accepts writes`, at: new Date() });
  return { context, side, open };
}

/** Like {@link requireOutcomeVerified}, for an installation, a rolling change or a repair of the target. */
export async function requireServing(
  { runtime, progress }: Session,
  members: readonly string[],
  acknowledgedZxid: bigint | undefined,
): Promise<void> {
  const ensemble = runtime.ensemble("target").selectServers(members);
  const { servers, findings } = await verifyServing(ensemble, { awaitsElection: true });
  const { losses } = await checkDataIntact(ensemble, servers, { zxid: acknowledgedZxid });
  logFindingsOrThrow(progress, {
    side: ensemble.side,
    open: servers.filter(({ isOpen }) => isOpen),
    findings: [...findings, ...losses.map((loss) => toFinding("critical", loss))],
  });
  const leader = servers.find(isLeader);
  if (leader) await ask(flushSnapshots(ensemble.server(leader.name)), RETHROW_FAILED);
}

/**
 * The old hosts alone are a quorum of the journal, but a successful `up` allows the operator to retire them. So a
 * migration succeeds only once the target's hosts can tell by themselves that it has ended.
 *
 * @throws MigrationError `journal-not-on-target`, but not before the last repointing, which the error would prevent
 */
export async function requireJournalOnTarget(session: MigrationSession): Promise<void> {
  const { args } = session;
  const history = await session.readHistory();
  if (history.active === "source" || history.finalized) return;
  if (listUnsettledConsumers({ args, history }).length > 0) return;
  if ((await listStaleTargetHosts(session.runtime, args)).length === 0) return;
  await session.replicateJournal();
  const stale = await listStaleTargetHosts(session.runtime, args);
  if (stale.length > 0)
    throw new MigrationError(
      "journal-not-on-target",
      `${stale.join(", ")}: cannot write the journal. The target serves, but a majority of its hosts must record that before the old hosts can be retired.`,
      {
        advice: advise`Restore ${repair(stale, "SSH access and free disk space")}, and run ${SAME_COMMAND} again.`,
      },
    );
}

/** Writes the highest zxid of these servers to the journal, as what the side must have from now on. */
export async function recordBaseline(
  session: Session,
  side: ActiveSide,
  statuses: readonly ServerStatus[],
): Promise<void> {
  const baseline = { side, zxid: String(findHighestZxid(statuses) ?? 0n) };
  await session.run({
    title: `record the zxid of the ${side}`,
    operation: { kind: "maintenance", baseline },
    stages: [],
  });
}

/** A tree copy gives the target zxids of its own, which the move does not record. */
function lacksTreeCopyBaseline(context: MigrationContext): boolean {
  const { history } = context;
  if (history.finalized || history.findLastMoveTo("target")?.plan.route?.strategy !== "tree") return false;
  // Writing the baseline would delay consumers that are still paused, so it is left to the last repointing.
  if (listUnsettledConsumers(context).length > 0) return false;
  return findDataBaseline(history, "target").zxid === undefined;
}

/**
 * If the serving side lacks acknowledged writes and `acceptLoss` accepts that, records its present zxid as the new
 * baseline. This loss is then no longer reported, but a later one is.
 */
async function acceptMissingWrites(session: MigrationSession): Promise<void> {
  const context = await session.readContext();
  const { runtime, history } = context;
  const side = findServingSide(history);
  const ensemble = getRecordedEnsemble(runtime, history.runs, side);
  const statuses = await ensemble.status({ quick: true });
  const { losses } = await checkDataIntact(ensemble, statuses, findDataBaseline(history, side));
  const missing = losses.find(areWritesMissing);
  if (!missing || !runtime.consent.accepts(describeBaselineLoss(context, side))) return;
  session.progress.log(`warning: acceptLoss accepts that ${formatFinding(missing)}`);
  await recordBaseline(session, side, statuses);
}

/**
 * Once after each cutover, reports the clients that have not reconnected to their preserved sessions. This may take
 * seconds, so it runs in the operation that repoints the last consumer.
 */
async function reportReconnectedClients(session: MigrationSession, history: History): Promise<void> {
  const { active, runs, finalized } = history;
  if (finalized || !history.isSettledOn(active)) return;
  const move = history.findLastMoveTo(active);
  if (!move || listUnsettledConsumers({ args: session.args, history }).length > 0) return;
  const isAlreadyChecked = runs.slice(runs.indexOf(move)).some((run) => checkReconnected.findResult(run));
  if (isAlreadyChecked) return;
  const step = checkReconnectedStep(move, session.runtime.ensemble(active));
  if (!step) return;
  const run = await session.run({
    title: "check that the clients have reconnected",
    operation: { kind: "maintenance" },
    stages: buildStages("clean up", [step]),
  });
  const result = checkReconnected.findResult(run);
  for (const line of result ? describeReconnected(result) : []) session.progress.log(line);
}

/**
 * Logs the findings.
 * @param preamble the first lines of the error
 * @throws MigrationError `outcome-not-verified` if a finding is critical
 */
function logFindingsOrThrow(
  progress: Progress,
  { side, open, findings }: Pick<Verification, "side" | "open" | "findings">,
  preamble?: string,
): void {
  const critical = findings.filter(({ level }) => level === "critical");
  if (critical.length > 0) {
    const retry = advise`and run ${SAME_COMMAND} again.`;
    const repairs = critical.flatMap(({ remedies = [] }) => remedies[0] ?? []);
    const lines = ["The outcome could not be verified:", ...findings.map(({ text }) => text)];
    if (preamble !== undefined) lines.unshift(preamble);
    throw new MigrationError("outcome-not-verified", `${lines.join("\n")}\nFix that,`, {
      advice: { ...retry, remedies: [[...repairs, { kind: "retry" }], ...retry.remedies] },
    });
  }
  showProgress(progress, `verified: the ${side} accepts writes on ${formatServers({ servers: open })}`);
  for (const { level, text } of findings) progress.log(`${level}: ${text}`);
}
