/**
 * Decides which members a round changes, and when. `plan-restarts.ts` turns that into steps. Pure.
 *
 * A member is changed _immediately_ if stopping it costs no vote, or if the round gives up the quorum anyway. All such
 * members are stopped and configured at the beginning of the round. The other outdated members then have a _rolling_
 * restart, one at a time.
 *
 * | member                                                              | change                                       |
 * | ------------------------------------------------------------------- | -------------------------------------------- |
 * | serves, and has the wanted release and files                        | none                                         |
 * | serves, and lacks them                                              | rolling                                      |
 * | is new, down or hung                                                | immediate                                    |
 * | lacks them, and has no quorum or is in a round that gives that up   | immediate                                    |
 * | is empty, and runs while there is no leader                         | immediate, so that it does not vote too soon |
 * | is in an empty ensemble that restarts together to force an election | immediate                                    |
 *
 * While a move is in charge of the servers, the round has the option `leaveDown`. It then starts no member that is
 * down. Those members, the list `leftDown`, only get their new files, if they need any.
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
  /** These start together. In a new ensemble, all members count as having data. */
  readonly withData: readonly ServerState[];
  /** These start afterwards, one at a time, because empty members must not elect one of themselves. */
  readonly empty: readonly ServerState[];
  /** These keep their current files to go back to, until the change is confirmed. */
  readonly restorable: readonly ServerState[];
  /** For these, a login is tried with the new files before the server starts. */
  readonly triedBeforeStart: readonly ServerState[];
}

export function selectImmediateChanges(context: RoundContext): ImmediateChanges {
  const order = orderByData(context);
  const emptyNames = order.later.map(({ name }) => name);
  const emptyVoterNames = listMembersToStopFirst(order).map(({ name }) => name);

  const stoppable = context.liveMembers.filter((state) => canStopAtOnce(context, state));
  const all = stoppable.filter(
    (state) => needsStartOrChange(context, state) || emptyVoterNames.includes(state.name),
  );
  const started = all.filter((state) => !context.leftDown.includes(state));
  const empty = started.filter(({ name }) => emptyNames.includes(name));
  const withData = started.filter(({ name }) => !emptyNames.includes(name));

  const restorable = withData.filter((state) => hasFilesWorthKeeping(context, state));
  const needsLoginTrial = (state: ServerState) => empty.includes(state) || hasUntestedFiles(context, state);
  const triedBeforeStart = hasTimeForLoginTrials(context) ? started.filter(needsLoginTrial) : [];
  return { all, started, withData, empty, restorable, triedBeforeStart };
}

/** Divides the servers that will run into those with data (`first`) and the empty servers (`later`). */
export function orderByData({ membersAndLeaver, leftDown }: RoundContext): StartOrder {
  const servers = membersAndLeaver.filter((state) => !leftDown.includes(state));
  return computeStartOrder(servers.map(({ data }) => data));
}

/** Whether the member may be stopped without waiting for its turn in the rolling restart. */
function canStopAtOnce(context: RoundContext, state: ServerState): boolean {
  if (context.round.kind === "together") return true;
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
  { args, round, leaveDown, leftDown, hasData }: RoundContext,
  state: ServerState,
): boolean {
  const mustBeStarted = isDead(state) && !leftDown.includes(state);
  if (mustBeStarted) return true;
  const forcesElection = round.kind === "together" && !hasData && !leaveDown;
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
