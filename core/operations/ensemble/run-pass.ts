/**
 * One _pass_ of a change to a managed ensemble, which `ensure.ts` repeats until the change is finished. A pass holds the lock,
 * observes the hosts, and runs the next round.
 *
 * Two kinds of round would harm the consumers, unless those are prepared first. The pass then runs nothing, and only returns what
 * `ensure.ts` has to do before the next pass:
 * - A round removes a server that the consumers may be using. They are first _repointed_ to the members that stay.
 * - A round restarts the ensemble on older data. The consumers are first _held_, which keeps them from writing. After the last round
 *   they are _rebuilt_, which makes their own state agree with that data and lets them write again.
 */
import { isDeepStrictEqual } from "node:util";
import { observeOnce } from "../../engine/observation";
import { describeSteps } from "../../engine/plan-text";
import { requireAsReviewed } from "../../engine/reviewed-plan";
import type { PhaseSpan } from "../../engine/timeline";
import type { Session } from "../../migration/session/session";
import type { EnsembleArgs } from "../../zookeeper/config/args";
import type { Roster } from "../../zookeeper/steps/install/roster";
import { changesMembers } from "../../zookeeper/steps/install/rounds";
import { recordAcceptedLoss } from "./accepted-loss";
import type { ChangeOptions } from "./change-options";
import { decideChange, planFirstRound, type Change } from "./decide-change";
import { isRebuildDue } from "./hold-consumers";
import { listFollowingConsumers, listMembersToFollow } from "./member-changes";
import { endsAfterElection, runRound } from "./run-round";

export interface ChangeRequest {
  /** The arguments as the user wants them. */
  readonly args: EnsembleArgs;
  /** The hosts that stay, join or leave. Unlike `args`, `roster.args` also has the hosts that leave. */
  readonly roster: Roster;
  readonly options: ChangeOptions;
}

export type Pass = PassEnd & {
  /** Whether any of the rounds that remained adds or removes a member. */
  readonly sawMemberChange: boolean;
};

type PassEnd =
  /** The consumers must first stop writing, because the round restarts the servers on older data. */
  | { readonly kind: "hold consumers" }
  /** The consumers must first be repointed to these members, because the round stops a server that they may be using. */
  | { readonly kind: "repoint consumers"; readonly members: readonly string[] }
  /** A round has run, and more work remains. */
  | { readonly kind: "ran round"; readonly timeline: readonly PhaseSpan[] }
  /** The last round has run. With `isRebuildDue`, this change or an interrupted one has left consumers unable to write. */
  | { readonly kind: "finished"; readonly timeline: readonly PhaseSpan[]; readonly isRebuildDue: boolean };

export async function runPass(
  session: Session,
  request: ChangeRequest,
  earlierPasses: readonly Pass[],
): Promise<Pass> {
  const change = await observeOnce(() => decideChange(session.runtime, request.roster, request.options));
  if (earlierPasses.length === 0)
    requireAsReviewed(request.options.reviewed, {
      steps: describeSteps(planFirstRound(request.roster, change)),
    });
  const sawMemberChange = change.rounds.some(changesMembers);
  const consumerWork = findDueConsumerWork(request, change, earlierPasses);
  if (consumerWork) return { ...consumerWork, sawMemberChange };
  return { ...(await runNextRound(session, request, change)), sawMemberChange };
}

/** Returns the work on the consumers that must precede the next round, unless an earlier pass has already asked for it. */
function findDueConsumerWork(
  { roster, options }: ChangeRequest,
  { servers, rounds: [round] }: Change,
  earlierPasses: readonly Pass[],
): PassEnd | undefined {
  const hasConsumers = (options.consumers ?? []).length > 0;
  const wasHoldRequested = earlierPasses.some(({ kind }) => kind === "hold consumers");
  if (round.kind === "olderData" && hasConsumers && !wasHoldRequested) return { kind: "hold consumers" };

  // These are the members that stay. Undefined if the round removes no serving member.
  const members = listMembersToFollow(roster, servers, round);
  if (!members || listFollowingConsumers(options).length === 0) return undefined;
  const lastRepointing = earlierPasses.findLast((pass) => pass.kind === "repoint consumers");
  if (isDeepStrictEqual(members, lastRepointing?.members)) return undefined;
  return { kind: "repoint consumers", members };
}

async function runNextRound(
  session: Session,
  { args, roster }: ChangeRequest,
  change: Change,
): Promise<PassEnd> {
  const [round, ...laterRounds] = change.rounds;
  const earlierRuns = await session.runs();

  // A first installation records the calling resource as the ensemble's owner before it begins. An installed ensemble gets a new owner
  // only after the last round, so that an interrupted takeover can be resumed with the same `takeOverFrom`.
  const isFirstInstallation = !args.installedIds;
  if (isFirstInstallation) await session.own("ensemble", { installDir: args.installDir, isInstalling: true });

  const timeline = await runRound(session, roster, change);
  // A round that removes the leader only stops that server, and awaits the election. The next pass runs the rest of the same round.
  const mustRepeatRound = endsAfterElection(change.servers, round);
  if (mustRepeatRound || laterRounds.length > 0) return { kind: "ran round", timeline };

  if (args.acceptLoss) await recordAcceptedLoss(session, round.live, earlierRuns);
  await session.own("ensemble", { installDir: args.installDir });
  // The journal is asked, and not the earlier passes, because it also knows of a hold by an interrupted update.
  return { kind: "finished", timeline, isRebuildDue: isRebuildDue(earlierRuns) };
}
