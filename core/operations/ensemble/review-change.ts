/**
 * What `pulumi preview` shows for a `ZooKeeperEnsemble`. It makes the same observation as `ensure.ts`, runs the checks of the
 * first round's plan, and describes all rounds. A round restarts the servers with one list of members. Changes nothing.
 */
import { Refusal, requireNoProblems } from "../../engine/errors";
import { reconstructRuns } from "../../engine/journal";
import { describeSteps } from "../../engine/plan-text";
import { formatFaultWarning, listHostFaults } from "../../migration/preflight/hosts/host-faults";
import { collectChangeWarnings } from "../../migration/preflight/settings/ensemble-warnings";
import { buildFileDiffs, type EnsembleReview } from "../../migration/preview/ensemble-review";
import { runPreviewChecks } from "../../migration/preview/preview-checks";
import { describeRound } from "../../migration/preview/round-rows";
import type { Row } from "../../report/model";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { isServing } from "../../zookeeper/steps/install/drift";
import { planEnsemble } from "../../zookeeper/steps/install/plan";
import { selectMembers, type Roster } from "../../zookeeper/steps/install/roster";
import { changesMembers } from "../../zookeeper/steps/install/rounds";
import { testPortConnectivity } from "../../zookeeper/steps/install/try-ports";
import type { ChangeOptions } from "./change-options";
import { decideChange, type Change } from "./decide-change";
import { discoverRoster } from "./discover-roster";
import { peekAtJournal } from "./ensemble-journal";
import { withRosterRuntime } from "./ensemble-runtime";
import { listFollowingFaults, reviewFollowingMembers, type RepointingReview } from "./follow-members";
import { isRebuildDue } from "./hold-consumers";
import {
  haveHostsChanged,
  listFollowingConsumers,
  listMembersToFollow,
  requireMembersChangeable,
} from "./member-changes";

/** Returns what `ensureEnsemble` would do, or the problems that prevent it. */
export async function reviewEnsemble(
  args: EnsembleArgs,
  options: ChangeOptions = {},
): Promise<EnsembleReview> {
  try {
    await requireMembersChangeable(args, options);
    const roster = await discoverRoster(args, options.previousHosts);
    return await withRosterRuntime(roster, (runtime) => reviewChange(runtime, roster, options));
  } catch (error) {
    if (error instanceof Refusal) return { problems: error.problems, diffs: {} };
    throw error;
  }
}

/** @throws Refusal */
async function reviewChange(
  runtime: RuntimeContext,
  roster: Roster,
  options: ChangeOptions,
): Promise<EnsembleReview> {
  const change = await decideChange(runtime, roster, options);
  const { servers, rounds, lostData, olderData } = change;
  const mustStayStopped = change.reasonToStayStopped !== undefined;
  // `roster.args` also has the hosts that leave.
  const wantedArgs = selectMembers(roster.args, roster.wanted);
  const members = servers.filter(({ name }) => roster.wanted.includes(name));

  if (members.some(lacksAnyRelease)) await requireOpenPorts(runtime, roster, wantedArgs);
  const plan = planEnsemble(roster.args, { servers, round: rounds[0], leaveDown: mustStayStopped });
  const { problems, leftToUp } = await runPreviewChecks(runtime, plan);
  requireNoProblems(problems);

  const consumers = listFollowingConsumers(options);
  const memberChange = { roster, members: roster.wanted, consumers };
  const repointsConsumers =
    consumers.length > 0 &&
    (rounds.some(changesMembers) || haveHostsChanged(wantedArgs, options.previousHosts));
  const repointings = repointsConsumers ? await reviewFollowingMembers(memberChange) : [];

  const actions = describeActions(roster, change, repointings);
  if (options.consumers?.length && !olderData) actions.push(...(await describeDueRebuild(wantedArgs)));
  const diffs = { ...buildFileDiffs(wantedArgs, members) };
  for (const repointing of repointings) Object.assign(diffs, repointing.diffs);

  const warnings = [...describeAcceptedLosses(runtime), ...collectChangeWarnings(roster, members)];
  // A backup that is still to be restored would be the change's `olderData`.
  const isAlreadyRestored = wantedArgs.restoreFrom && !olderData;
  if (isAlreadyRestored) warnings.push(ALREADY_RESTORED);
  const memberFaults = change.reasonToStayStopped ? [] : await listMemberFaults(runtime, change);
  const consumerFaults = repointsConsumers ? await listFollowingFaults(memberChange) : [];
  warnings.push(...formatFaultWarning([...memberFaults, ...consumerFaults]));

  const newHosts = members.filter(getsFirstInstallation).map(({ name }) => name);
  return { plan, problems: [], diffs, newHosts, lostData, olderData, leftToUp, actions, warnings };
}

function getsFirstInstallation({ files, replaced }: Change["servers"][number]): boolean {
  return files.size === 0 && !replaced;
}

/** Whether the host has neither the wanted release nor one that it replaces. */
function lacksAnyRelease({ unpacked, replaced }: Change["servers"][number]): boolean {
  return !unpacked && !replaced;
}

/** @throws Refusal if the members cannot connect to each other's ports */
async function requireOpenPorts(
  runtime: RuntimeContext,
  { wanted }: Roster,
  installation: EnsembleArgs,
): Promise<void> {
  const ensemble = runtime.ensemble("target").selectServers(wanted);
  const { problems } = await testPortConnectivity(ensemble, { installation });
  requireNoProblems(problems);
}

function describeAcceptedLosses({ consent }: RuntimeContext): string[] {
  return consent.listAccepted().map((loss) => `acceptLoss accepts the loss ${loss}`);
}

const ALREADY_RESTORED =
  "restoreFrom has been applied before, and is ignored. To restore the same backup again, raise restoreFrom.attempt";

/** Lists the work in the order in which `up` does it. */
function describeActions(roster: Roster, change: Change, repointings: readonly RepointingReview[]): Row[] {
  const { servers, rounds, membersToOpen, membersToStopForwarding } = change;
  const rows: Row[] = [];
  if (membersToStopForwarding.length > 0)
    rows.push(["Remove", `${membersToStopForwarding.join(", ")}: the forwarding to the old ensemble`]);
  if (membersToOpen.length > 0)
    rows.push(["Open", `${membersToOpen.join(", ")}: still closed to clients since the cutover`]);

  // The consumers are repointed before the first round that stops a server which they may be using, or else at the end.
  const firstStop = rounds.findIndex((round) => listMembersToFollow(roster, servers, round) !== undefined);
  const repointAt = firstStop === -1 ? rounds.length : firstStop;
  for (const round of rounds.slice(0, repointAt)) rows.push(...describeRound(roster, change, round));
  for (const { plan } of repointings)
    if (plan.stages.length > 0) rows.push(["Repoint", describeSteps(plan).join("\n")]);
  for (const round of rounds.slice(repointAt)) rows.push(...describeRound(roster, change, round));
  return rows;
}

async function describeDueRebuild(args: EnsembleArgs): Promise<Row[]> {
  const runs = reconstructRuns(await peekAtJournal(args));
  if (!isRebuildDue(runs)) return [];
  return [["Rebuild", "the consumers that an interrupted restart on older data has kept from writing"]];
}

/** Covers every server that some round needs, even one that leaves later. Ports are probed only if a member does not serve. */
async function listMemberFaults(runtime: RuntimeContext, { servers, rounds }: Change): Promise<string[]> {
  const needed = servers.filter(({ name }) =>
    rounds.some(({ live, stopsLate }) => live.includes(name) || stopsLate === name),
  );
  const installed = needed.filter(({ unpacked, voters = [] }) => unpacked || voters.length > 0);
  if (installed.every(isServing)) return [];
  return listHostFaults(runtime.ensemble("target").selectServers(needed.map(({ name }) => name)), {
    restarted: needed.filter(({ mode }) => mode === "hung").map(({ name }) => name),
  });
}
