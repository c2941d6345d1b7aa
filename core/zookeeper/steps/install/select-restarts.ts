/**
 * Decides which members a round starts or restarts, and when. `plan-restarts.ts` turns that into steps. Pure.
 *
 * | member                                                              | restart                                      |
 * | ------------------------------------------------------------------- | -------------------------------------------- |
 * | runs, and has the wanted release and files                          | none                                         |
 * | is new, down, hung or without a quorum, so no vote is lost          | _immediate_: all such members at once        |
 * | is any member of a round that gives up the quorum                   | immediate                                    |
 * | serves, and lacks the wanted release or files                       | _rolling_: one at a time, after the others   |
 */
import { getHostAddress, type EnsembleArgs } from "../../config/args";
import { hasTransactions } from "../../server/member-data";
import { computeStartOrder, listMembersToStopFirst, type StartOrder } from "../../server/start-order";
import { isServing, listChangedFiles, needsChange } from "./drift";
import { listsAddress } from "./installation";
import { isDead, type ServerState } from "./observe";
import type { RoundContext } from "./round-context";

/** A member that is stopped, if it runs, and configured at the beginning of the round. */
export interface ImmediateRestart {
  readonly state: ServerState;
  /**
   * - `together`: with the other members that have data. In a new ensemble, that applies to all members.
   * - `alone`: after those, and one at a time. The member is empty, and empty members must not elect one of themselves.
   * - `never`: the round only prepares this member (`leaveDown`).
   */
  readonly start: "together" | "alone" | "never";
  /** Whether its current files are kept to go back to, until the change is confirmed. */
  readonly keepsPreviousFiles: boolean;
  /** Whether a login is tried with its new files before it starts. */
  readonly triesLoginBeforeStart: boolean;
}

export function selectImmediateRestarts(context: RoundContext): ImmediateRestart[] {
  const order = orderByData(context);
  // An empty server that runs while there is no leader must be stopped, so that it does not vote before the servers with data.
  const runningEmptyMembers = listMembersToStopFirst(order);
  return context.liveMembers
    .filter((state) => canStopAtOnce(context, state))
    .filter((state) => needsRestart(context, state) || runningEmptyMembers.includes(state.data))
    .map((state) => toImmediateRestart(context, state, order));
}

/** Divides the servers that will run into those with data (`first`) and the empty ones (`later`). */
export function orderByData({ membersAndLeaver, leftDown }: RoundContext): StartOrder {
  const servers = membersAndLeaver.filter((state) => !leftDown.includes(state));
  return computeStartOrder(servers.map(({ data }) => data));
}

/** Whether the member may be stopped without waiting for its turn in the rolling restart. */
function canStopAtOnce(context: RoundContext, state: ServerState): boolean {
  if (context.round.restartsTogether) return true;
  return !isServing(state) || isUnlisted(context, state);
}

/**
 * Whether the server is being added, and no other member has it in its zoo.cfg yet. Such a server may be running with the list of
 * members of an abandoned change, but it has no vote.
 */
function isUnlisted({ args, round, membersAndLeaver }: RoundContext, { name }: ServerState): boolean {
  if (!round.added.includes(name)) return false;
  const address = getHostAddress(args.hosts, name);
  const peers = membersAndLeaver.filter((peer) => peer.name !== name);
  return !peers.some(({ voters = [] }) => listsAddress(voters, address));
}

function needsRestart(
  { args, round, leaveDown, leftDown, hasData }: RoundContext,
  state: ServerState,
): boolean {
  if (isDead(state) && !leftDown.includes(state)) return true;
  // An empty ensemble is restarted together in order to force an election, so even members whose files are right take part.
  const forcesElection = round.restartsTogether && !hasData && !leaveDown;
  return forcesElection || needsChange(args, state);
}

function toImmediateRestart(context: RoundContext, state: ServerState, order: StartOrder): ImmediateRestart {
  const { args, round, liveMembers, leftDown } = context;
  if (leftDown.includes(state))
    return { state, start: "never", keepsPreviousFiles: false, triesLoginBeforeStart: false };

  const isEnsembleServing = liveMembers.some(isServing);
  // A login trial takes time, and must not prolong an outage. Without a quorum, it therefore runs after the start.
  const hasTimeForLoginTrial = isEnsembleServing && !round.restartsTogether;
  const isEmpty = order.later.includes(state.data);
  if (isEmpty)
    return { state, start: "alone", keepsPreviousFiles: false, triesLoginBeforeStart: hasTimeForLoginTrial };

  return {
    state,
    start: "together",
    // A stopped member of a serving ensemble may be down only because a run was killed while it restarted that member. So its
    // current files may be good.
    keepsPreviousFiles:
      isEnsembleServing && hasTransactions(state.data) && listChangedFiles(args, state).length > 0,
    // A member that starts on the files with which it has served before needs no trial.
    triesLoginBeforeStart: hasTimeForLoginTrial && (state.isUnconfirmed === true || needsChange(args, state)),
  };
}

const ROLLING_ORDER: readonly ServerState["mode"][] = ["no answer", "follower", "leader", "standalone"];

/**
 * Lists the serving members that need a change, in the order of a rolling restart.
 * @param leavesLater the members that a later round removes. They come last among the servers of the same mode
 */
export function listRollingRestarts(
  args: EnsembleArgs,
  members: readonly ServerState[],
  leavesLater: readonly string[] = [],
): ServerState[] {
  const outdated = members.filter((state) => isServing(state) && needsChange(args, state));
  const staying = outdated.filter(({ name }) => !leavesLater.includes(name));
  const leaving = outdated.filter(({ name }) => leavesLater.includes(name));
  const stayingFirst = [...staying, ...leaving];
  return ROLLING_ORDER.flatMap((mode) => stayingFirst.filter((state) => state.mode === mode));
}
