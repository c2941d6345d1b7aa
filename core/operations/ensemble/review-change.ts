/**
 * What `pulumi preview` shows for a `ZooKeeperEnsemble`. Changes nothing.
 *
 * 1. Decide on the change exactly as `pulumi up` would.
 * 2. Plan the first round, and run its harmless checks. The later rounds cannot be planned yet, because each is planned from a new
 *    observation.
 * 3. If the members change, review the repointing of the consumers to the new members.
 * 4. Describe the result: the actions of all rounds (`review-actions.ts`), the files, and the warnings (`review-warnings.ts`).
 */
import { Refusal, requireNoProblems } from "../../engine/errors";
import { buildFileDiffs, type EnsembleReview } from "../../migration/preview/ensemble-review";
import { runPreviewChecks } from "../../migration/preview/preview-checks";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { RuntimeContext } from "../../zookeeper/steps/definition/runtime";
import { listNames, type ServerState } from "../../zookeeper/steps/install/observe";
import { selectMembers, type Roster } from "../../zookeeper/steps/install/roster";
import { changesMembers } from "../../zookeeper/steps/install/rounds";
import { testPortConnectivity } from "../../zookeeper/steps/install/try-ports";
import type { ChangeOptions } from "./change-options";
import type { MemberChange } from "./consumer-session";
import { decideChange, planFirstRound } from "./decide-change";
import { discoverRoster } from "./discover-roster";
import { withRosterRuntime } from "./ensemble-runtime";
import { reviewFollowingMembers, type RepointingReview } from "./follow-members";
import { haveHostsChanged, listFollowingConsumers, requireMembersChangeable } from "./member-changes";
import { describeActions } from "./review-actions";
import { collectWarnings } from "./review-warnings";
import type { ReviewedChange } from "./reviewed-change";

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
  const wantedArgs = selectMembers(roster.args, roster.wanted);
  const wantedServers = change.servers.filter(({ name }) => roster.wanted.includes(name));
  const reviewed = { runtime, roster, options, change, wantedArgs, wantedServers };

  await requirePortsOfNewHostsOpen(reviewed);
  const { plan, checksLeftToUp } = await planAndCheckFirstRound(reviewed);
  const consumerChange = findConsumerChange(reviewed);
  const repointings = consumerChange ? await reviewFollowingMembers(consumerChange) : [];

  return {
    plan,
    problems: [],
    leftToUp: checksLeftToUp,
    actions: await describeActions(reviewed, repointings),
    diffs: collectDiffs(reviewed, repointings),
    warnings: await collectWarnings(reviewed, consumerChange),
    newHosts: listNames(wantedServers.filter(hasNoConfiguration)),
    lostData: change.lostData,
    olderData: change.olderDataRows,
  };
}

/**
 * A firewall may keep a new host from its peers. That is tested before anything is installed there, which is the case while the host
 * has no release at all: neither the wanted release (`unpacked`), nor an older release that an upgrade replaces (`replaced`).
 * @throws Refusal if the members cannot connect to each other's ports
 */
async function requirePortsOfNewHostsOpen({
  runtime,
  roster,
  wantedArgs,
  wantedServers,
}: ReviewedChange): Promise<void> {
  const hasHostWithoutRelease = wantedServers.some(({ unpacked, replaced }) => !unpacked && !replaced);
  if (!hasHostWithoutRelease) return;
  const ensemble = runtime.ensemble("target").selectServers(roster.wanted);
  const { problems } = await testPortConnectivity(ensemble, { installation: wantedArgs });
  requireNoProblems(problems);
}

/**
 * @returns the plan, and the names of those of its checks that only `pulumi up` can run
 * @throws Refusal if one of the other checks fails
 */
async function planAndCheckFirstRound({ runtime, roster, change }: ReviewedChange) {
  const plan = planFirstRound(roster, change);
  const { problems, leftToUp } = await runPreviewChecks(runtime, plan);
  requireNoProblems(problems);
  return { plan, checksLeftToUp: leftToUp };
}

/** Returns which consumers are to be repointed to which members, or undefined if no consumer is. */
function findConsumerChange({
  roster,
  options,
  change,
  wantedArgs,
}: ReviewedChange): MemberChange | undefined {
  const consumers = listFollowingConsumers(options);
  if (consumers.length === 0) return undefined;
  // An interrupted update may have finished the rounds but not the repointing. Then only Pulumi's state still has the old hosts.
  const doMembersChange =
    change.rounds.some(changesMembers) || haveHostsChanged(wantedArgs, options.previousHosts);
  return doMembersChange ? { roster, members: roster.wanted, consumers } : undefined;
}

/** Returns the changes to the servers' files and to the consumers' files. */
function collectDiffs(
  { wantedArgs, wantedServers }: ReviewedChange,
  repointings: readonly RepointingReview[],
): EnsembleReview["diffs"] {
  const diffs = { ...buildFileDiffs(wantedArgs, wantedServers) };
  for (const repointing of repointings) Object.assign(diffs, repointing.diffs);
  return diffs;
}

/** All files of such a host are new, and are too long to show in the terminal. */
function hasNoConfiguration({ files, replaced }: ServerState): boolean {
  return files.size === 0 && !replaced;
}
