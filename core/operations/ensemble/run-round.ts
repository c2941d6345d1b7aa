/**
 * Runs one round of a change to a managed ensemble: installs, configures and restarts the servers with one list of members, and
 * verifies that they serve afterwards.
 *
 * - `roster.wanted` are the members after the last round.
 * - `round.members` are the members that zoo.cfg lists in this round.
 * - `round.live` are those of `round.members` that run in this round. The others are dead, and leave in a later round.
 */
import { StepFailed } from "../../engine/execute";
import type { Run } from "../../engine/journal";
import { logSuccess, type Progress } from "../../engine/progress";
import type { Plan } from "../../engine/step";
import { buildTimeline, type PhaseSpan } from "../../engine/timeline";
import { saveEnsembleDiscovery } from "../../migration/discovery/discover-ensemble";
import { copyFinalizedMarks } from "../../migration/discovery/finalized-marks";
import type { Session } from "../../migration/session/session";
import { requireServing } from "../../migration/verification/require-serving";
import { formatFacts } from "../../report/plan-text";
import { getHostAddress, getRestoreId } from "../../zookeeper/config/args";
import { findHighestZxid, formatServerAnswers } from "../../zookeeper/protocol/srvr";
import { AclsKeepBreaking } from "../../zookeeper/server/acl-loss";
import { openToClients } from "../../zookeeper/server/closed";
import type { Ensemble } from "../../zookeeper/server/ensemble";
import { removeForwarding } from "../../zookeeper/server/forwarding-rules";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { isServing } from "../../zookeeper/steps/install/drift";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import { selectMembers, type Roster } from "../../zookeeper/steps/install/roster";
import type { Round } from "../../zookeeper/steps/install/rounds";
import { planFirstRound, type Change } from "./decide-change";
import { isRecordedAsDone } from "./ensemble-journal";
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
  const { servers, reasonToStayStopped } = change;
  const [round] = change.rounds;

  // An id is recorded before a host gets it. A round that only restores the quorum adds and removes no member, so it records none.
  if (round.kind !== "restoreQuorum") await saveIdRecords(runtime, roster, progress.log);
  const plan = planFirstRound(roster, change);
  logServersLeftStopped(progress, change);

  // Even a round without work is journaled, unless the journal already shows a finished change with these members.
  const addresses = round.members.map((name) => getHostAddress(roster.args.hosts, name));
  const isDone = !hasWork(plan, change) && isRecordedAsDone(await session.runs(), addresses);
  if (!isDone || roster.args.pendingAdoption) await saveRecordsOnMembers(runtime, roster);
  if (isDone) return [];

  const liveMembers = runtime.ensemble("target").selectServers(round.live);
  await removeRulesOfMove(runtime, liveMembers, change);

  const zxidBefore = findHighestZxid(await liveMembers.status({ quick: true }));
  const operation = {
    kind: "install",
    isChange: roster.args.installedIds ? true : undefined,
    restored: findAlreadyRestoredId(roster, round),
    members: addresses,
  } as const;
  const run = await runOrRestoreFiles(session, { ...plan, operation }, { roster, change });

  const shouldServeNow = !reasonToStayStopped && !endsAfterElection(servers, round);
  if (shouldServeNow) {
    await requireServing(session, round.live, zxidBefore);
    await announceResult(progress, liveMembers, change);
  }
  return buildTimeline(run);
}

/**
 * Whether the round removes the current leader. Its plan then only stops that server and awaits the election, because the order of
 * the restarts depends on who wins. The next pass plans the same round again, and then restarts and verifies the servers.
 */
export function endsAfterElection(servers: readonly ServerState[], { kind, removed }: Round): boolean {
  // A restart on older data stops all servers at once, whoever leads.
  if (kind === "olderData") return false;
  return servers.some(({ name, mode }) => mode === "leader" && removed.includes(name));
}

function logServersLeftStopped(progress: Progress, { servers, reasonToStayStopped }: Change): void {
  const stopped = servers.filter(({ mode }) => mode === "down").map(({ name }) => name);
  if (reasonToStayStopped && stopped.length > 0)
    progress.log(`left stopped: ${stopped.join(", ")}; ${reasonToStayStopped}`);
}

function hasWork(plan: Plan, { membersToOpen, membersToStopForwarding }: Change): boolean {
  return plan.stages.length > 0 || membersToOpen.length > 0 || membersToStopForwarding.length > 0;
}

/**
 * Gives every wanted member, including a new or rebuilt host, the records that must outlast the present hosts: the values that were
 * discovered for omitted arguments, and the marker of a finalized migration.
 */
async function saveRecordsOnMembers(runtime: RuntimeContext, { args, wanted }: Roster): Promise<void> {
  await saveEnsembleDiscovery(runtime, selectMembers(args, wanted));
  await copyFinalizedMarks(runtime, wanted);
}

/** Removes the firewall rules that members still have because they missed the end of a move. */
async function removeRulesOfMove(
  runtime: RuntimeContext,
  liveMembers: Ensemble,
  change: Change,
): Promise<void> {
  for (const name of change.membersToStopForwarding)
    await removeForwarding(runtime.ensemble("target").server(name).endpoint);
  for (const name of change.membersToOpen) await openToClients(liveMembers.server(name));
}

/**
 * Returns the backup that the run records as already restored, so that no later update restores it again. The round that restores
 * the backup must not record that, because a run is journaled before it begins, and may then be interrupted.
 */
function findAlreadyRestoredId({ args: { restoreFrom } }: Roster, round: Round): string | undefined {
  if (!restoreFrom) return undefined;
  const isRestoringNow = round.kind === "olderData" && Boolean(round.olderData.restores);
  return isRestoringNow ? undefined : getRestoreId(restoreFrom);
}

/** Runs the plan. If a step fails, tries to bring the affected servers back on their previous files, and then throws. */
async function runOrRestoreFiles(
  session: Session,
  plan: Plan,
  { roster, change }: { readonly roster: Roster; readonly change: Change },
): Promise<Run> {
  try {
    return await session.run(plan);
  } catch (error) {
    if (!(error instanceof StepFailed)) throw error;
    // The recovery starts servers, and servers that must stay stopped would then accept writes to an outdated copy.
    if (change.reasonToStayStopped || error.cause instanceof AclsKeepBreaking) throw error;
    throw await recoverFromFailure(session, { roster, round: change.rounds[0] }, error);
  }
}

async function announceResult(
  progress: Progress,
  liveMembers: Ensemble,
  { servers, rounds, olderDataRows }: Change,
): Promise<void> {
  if (olderDataRows) progress.log(formatFacts(olderDataRows));
  const isLastRound = rounds.length === 1;
  // A first installation is not announced as a success, because a migration usually follows in the same `up`.
  const wasServingBefore = servers.some(isServing);
  if (!isLastRound || !wasServingBefore) return;
  const answers = formatServerAnswers(await liveMembers.status());
  logSuccess(progress, (label) => `${label}  the ensemble is updated: ${answers}`);
}
