/**
 * Decides which members a round changes, and when. `plan-restarts.ts` turns that into steps. Pure.
 *
 * A member is changed _immediately_, at the beginning of the round, if both of these hold:
 * 1. It can be stopped at once: it does not serve, or no other member lists it yet, or the round restarts all members
 *    together and so gives up the quorum anyway.
 * 2. It has a reason to be started or restarted:
 *    - It is new, down or hung.
 *    - It lacks the wanted release or files.
 *    - The round forces an election in an ensemble without data.
 *    - It is empty and runs while there is no leader, so that it could vote too soon.
 *
 * The other members that lack the wanted release or files have a _rolling_ restart afterwards, one at a time.
 *
 * In the round's context, `liveMembers` run already or are started by this round, and `membersAndLeaver` adds a removed
 * member that still votes. `leaveDown` is set while a move is in charge of the servers. The members that are down are
 * then listed in `leftDown`: they get their new files, but are not started.
 */
import { getHostAddress, type EnsembleArgs } from "../../config/args";
import { hasTransactions } from "../../server/member-data";
import { computeStartOrder, listMembersToStopFirst, type StartOrder } from "../../server/start-order";
import { isServing, listChangedFiles, needsChange } from "./drift";
import { listsAddress } from "./installation";
import { isDead, type ServerState } from "./observe";
import type { RoundContext } from "./round-context";

/** The members that are changed immediately. Each list is a part of `all`, in the same order. */
export interface ImmediateChanges {
  readonly all: readonly ServerState[];
  /** All but the members that are left down. This list is divided into the next two. */
  readonly started: readonly ServerState[];
  /** The members with data, or all members of a new ensemble. */
  readonly startedTogether: readonly ServerState[];
  /** These start afterwards, one at a time, because empty members must not elect one of themselves. */
  readonly empty: readonly ServerState[];
  /** These keep their current files to go back to, until the change is confirmed. */
  readonly keepingPreviousFiles: readonly ServerState[];
  /** For these, a login is tried with the new files before the server starts. */
  readonly triedBeforeStart: readonly ServerState[];
}

export function selectImmediateChanges(context: RoundContext): ImmediateChanges {
  const order = orderByData(context);
  const all = selectImmediateMembers(context, order);
  const started = all.filter((state) => !context.leftDown.includes(state));

  const emptyNames = order.later.map(({ name }) => name);
  const empty = started.filter(({ name }) => emptyNames.includes(name));
  const startedTogether = started.filter(({ name }) => !emptyNames.includes(name));

  const keepingPreviousFiles = startedTogether.filter((state) => hasFilesWorthKeeping(context, state));
  const needsLoginTrial = (state: ServerState) => empty.includes(state) || hasUntestedFiles(context, state);
  const triedBeforeStart = hasTimeForLoginTrials(context) ? started.filter(needsLoginTrial) : [];
  return { all, started, startedTogether, empty, keepingPreviousFiles, triedBeforeStart };
}

/** Applies the header's two conditions. */
function selectImmediateMembers(context: RoundContext, order: StartOrder): ServerState[] {
  // These are the empty servers that run while there is no leader.
  const prematureVoters = listMembersToStopFirst(order).map(({ name }) => name);
  const stoppable = context.liveMembers.filter((state) => canStopAtOnce(context, state));
  return stoppable.filter(
    (state) => needsStartOrChange(context, state) || prematureVoters.includes(state.name),
  );
}

/** Divides the servers that will run into those with data (`first`) and the empty servers (`later`). */
export function orderByData({ membersAndLeaver, leftDown }: RoundContext): StartOrder {
  const servers = membersAndLeaver.filter((state) => !leftDown.includes(state));
  return computeStartOrder(servers.map(({ data }) => data));
}

/** Whether the member may be stopped without waiting for its turn in the rolling restart. */
function canStopAtOnce(context: RoundContext, state: ServerState): boolean {
  if (context.round.kind === "together") return true;
  // A server that runs but does not answer counts as serving.
  return !isServing(state) || isUnlisted(context, state);
}

/**
 * Whether the server is being added, and no other member has it in its zoo.cfg yet. Such a server may be running with
 * the list of members of an abandoned change, but it has no vote.
 */
function isUnlisted({ args, round, membersAndLeaver }: RoundContext, { name }: ServerState): boolean {
  if (!round.added.includes(name)) return false;
  const address = getHostAddress(args.hosts, name);
  const peers = membersAndLeaver.filter((peer) => peer.name !== name);
  return !peers.some(({ voters = [] }) => listsAddress(voters, address));
}

function needsStartOrChange(
  { args, round, leaveDown: isMoveInCharge, leftDown, hasData }: RoundContext,
  state: ServerState,
): boolean {
  const mustBeStarted = isDead(state) && !leftDown.includes(state);
  if (mustBeStarted) return true;
  // `plan-rounds.ts` restarts an empty ensemble together if a member does not join the leader, even if no file changes.
  const forcesElection = round.kind === "together" && !hasData && !isMoveInCharge;
  return forcesElection || needsChange(args, state);
}

/**
 * Whether the member's files are about to change, and are probably good: the ensemble serves, and the member has served
 * in it. It may be down now only because a run was killed while it restarted that member.
 */
function hasFilesWorthKeeping({ args, liveMembers }: RoundContext, state: ServerState): boolean {
  return (
    liveMembers.some(isServing) && hasTransactions(state.data) && listChangedFiles(args, state).length > 0
  );
}

/** Whether the member starts on files with which it has not served yet: new files, or those of an earlier, unconfirmed change. */
function hasUntestedFiles({ args }: RoundContext, state: ServerState): boolean {
  return state.isUnconfirmed === true || needsChange(args, state);
}

/** A login trial takes time, and must not prolong an outage. Without a quorum, it therefore runs after the start. */
function hasTimeForLoginTrials({ round, liveMembers }: RoundContext): boolean {
  return liveMembers.some(isServing) && round.kind !== "together";
}

/**
 * A server that runs but does not answer may still be serving, so it also waits for its turn. It goes first, because
 * the quorum cannot be relied on to have its vote while another server restarts.
 */
const ROLLING_ORDER: readonly ServerState["mode"][] = ["no answer", "follower", "leader", "standalone"];

/**
 * Lists the serving members that need a change, in the order of a rolling restart.
 * @param removedInLaterRounds the members that a later round removes. They come last among the servers of the same mode
 */
export function listRollingRestarts(
  args: EnsembleArgs,
  members: readonly ServerState[],
  removedInLaterRounds: readonly string[] = [],
): ServerState[] {
  const outdated = members.filter((state) => isServing(state) && needsChange(args, state));
  const staying = outdated.filter(({ name }) => !removedInLaterRounds.includes(name));
  const leaving = outdated.filter(({ name }) => removedInLaterRounds.includes(name));
  const stayingFirst = [...staying, ...leaving];
  return ROLLING_ORDER.flatMap((mode) => stayingFirst.filter((state) => state.mode === mode));
}
