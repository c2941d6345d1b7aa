/**
 * Runs one round of a change to a managed ensemble, for `ensure.ts`: installs, configures and restarts the servers with one list
 * of members, and verifies that they serve afterwards.
 */
import { StepFailed } from "../../engine/execute";
import { logSuccess } from "../../engine/progress";
import { buildTimeline, type PhaseSpan } from "../../engine/timeline";
import { saveEnsembleDiscovery } from "../../migration/discovery/discover-ensemble";
import { copyFinalizedMarks } from "../../migration/discovery/finalized-marks";
import type { Session } from "../../migration/session/session";
import { requireServing } from "../../migration/verification/require-outcome";
import { formatFacts } from "../../report/plan-text";
import { getHostAddress, getRestoreId } from "../../zookeeper/config/args";
import { findHighestZxid, formatServerAnswers } from "../../zookeeper/protocol/srvr";
import { openToClients } from "../../zookeeper/server/closed";
import { removeForwarding } from "../../zookeeper/server/forwarding-rules";
import { isServing } from "../../zookeeper/steps/install/drift";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import { planEnsemble } from "../../zookeeper/steps/install/plan";
import { selectMembers, type Roster } from "../../zookeeper/steps/install/roster";
import type { Round } from "../../zookeeper/steps/install/rounds";
import { isRecordedAsDone } from "./ensemble-journal";
import type { Change } from "./observe";
import { recoverFromFailure } from "./restore-server";
import { saveIdRecords } from "./server-ids";

/**
 * Runs the first of `change.rounds`.
 * @returns its timeline, which is empty if there was nothing to do
 */
export async function runRound(
  session: Session,
  roster: Roster,
  change: Change,
): Promise<readonly PhaseSpan[]> {
  const { runtime, progress } = session;
  const { servers, leftDown: reasonToStayStopped, rounds, closed, diverted } = change;
  const [round] = rounds;
  if (!round.restoresQuorum) await saveIdRecords(runtime, roster, progress.log);
  const plan = planEnsemble(roster.args, { servers, round }, reasonToStayStopped !== undefined);
  const stopped = servers.filter(({ mode }) => mode === "down").map(({ name }) => name);
  if (reasonToStayStopped && stopped.length > 0)
    progress.log(`left stopped: ${stopped.join(", ")}; ${reasonToStayStopped}`);

  const addresses = round.members.map((name) => getHostAddress(roster.args.hosts, name));
  const isIdle = plan.stages.length === 0 && closed.length === 0 && diverted.length === 0;
  if (isIdle && isRecordedAsDone(await session.runs(), addresses)) return [];

  await saveEnsembleDiscovery(runtime, selectMembers(roster.args, roster.wanted));
  await copyFinalizedMarks(runtime, roster.wanted);
  const members = runtime.ensemble("target").selectServers(round.live);
  // Catch up on what members have missed at the end of a move: `diverted` ones still forward their clients to the old
  // ensemble, and `closed` ones still have the firewall rule that keeps clients out.
  for (const name of diverted) await removeForwarding(runtime.ensemble("target").server(name).endpoint);
  for (const name of closed) await openToClients(members.server(name));

  const zxidBefore = findHighestZxid(await members.status({ quick: true }));
  const operation = {
    kind: "install",
    restored: findEarlierRestore(roster, round),
    members: addresses,
  } as const;
  const run = await session.run({ ...plan, operation }).catch(async (error: unknown) => {
    // The recovery starts servers, and those that must stay stopped would accept writes to an outdated copy.
    if (!(error instanceof StepFailed) || reasonToStayStopped) throw error;
    throw await recoverFromFailure(session, { roster, round }, error);
  });
  if (reasonToStayStopped || removesLeader(servers, round)) return buildTimeline(run);

  await requireServing(session, round.live, zxidBefore);
  if (change.olderData) progress.log(formatFacts(change.olderData));
  // A first installation prints no DONE, because a migration usually follows.
  const isLastRound = rounds.length === 1;
  const wasServingBefore = servers.some(isServing);
  if (isLastRound && wasServingBefore) {
    const answers = formatServerAnswers(await members.status());
    logSuccess(progress, (label) => `${label}  the ensemble is updated: ${answers}`);
  }
  return buildTimeline(run);
}

/** Whether the round removes the current leader. Another pass then follows, even if no later round was planned. */
export function removesLeader(servers: readonly ServerState[], { removed, olderData }: Round): boolean {
  return !olderData && servers.some(({ name, mode }) => mode === "leader" && removed.includes(name));
}

/** Returns the id of the backup in `restoreFrom`, unless this round is the one that restores it. */
function findEarlierRestore({ args: { restoreFrom } }: Roster, round: Round): string | undefined {
  if (!restoreFrom || round.olderData?.restores) return undefined;
  return getRestoreId(restoreFrom);
}
