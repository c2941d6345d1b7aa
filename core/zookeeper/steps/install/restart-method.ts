/**
 * Chooses how the servers restart in one round, to get from one list of members (the `server.N` lines of zoo.cfg) to the next, or
 * refuses that round. Pure.
 *
 * Until the round is complete, some servers have the old list and some the new. Two rules apply:
 * - Safety: any majority of one list must overlap with any majority of the other, so that there cannot be two leaders.
 * - Availability: while one server restarts, the leader needs a majority of the old list. The restarted server rejoins only if a
 *   majority of the new list follows that leader (`FastLeaderElection.lookForLeader`).
 *
 * A member is _live_ if it runs or will be started in this round, and otherwise _dead_. A _leaver_ is a member that the round
 * removes. A _catch-up_ is a round that brings no new list, such as one that finishes an interrupted round.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, repair, restore } from "../../../engine/remedy";
import { canSpareOne, doQuorumsOverlap, hasMajority, MIN_ROLLING_MEMBERS, subtract } from "./member-lists";
import { isListed, isLive, type Situation } from "./situation";
import type { Transition } from "./transitions";

/**
 * - `rolling`: the members restart one at a time, and the ensemble keeps serving.
 * - `together`: the members restart at the same time, which briefly loses the quorum.
 * - `replacement`: like `together`, and a new member then takes the place of a dead member.
 *
 * Leavers are stopped first, except for a `lateLeaver`, which runs until the followers are restarted.
 */
export type RestartMethod =
  | { readonly kind: "rolling" | "together"; readonly lateLeaver?: string }
  | { readonly kind: "replacement" }
  | { readonly kind: "refused"; readonly problem: Problem };

interface ListChange {
  readonly oldList: readonly string[];
  readonly newList: readonly string[];
  readonly added: readonly string[];
  readonly leavers: readonly string[];
  /** The live members of the new list. */
  readonly live: readonly string[];
  readonly liveLeaver: string | undefined;
  readonly isCatchUp: boolean;
  /** Which servers must restart while there is a leader. */
  readonly restarts: Transition["restarts"];
}

/** @param options.mayLoseQuorum whether the members may restart together if no rolling restart is possible */
export function chooseRestartMethod(
  situation: Situation,
  transition: Transition,
  { mayLoseQuorum }: { readonly mayLoseQuorum: boolean },
): RestartMethod {
  const change = toListChange(situation, transition);
  if (mayHaveDisjointMajorities(change))
    return { kind: "refused", problem: quorumNotKeptProblem(change, change.leavers) };
  if (isSafeReplacement(situation, change)) return { kind: "replacement" };

  if (keepsNewQuorum(change)) {
    const kind = mayLeadWithOldList(situation, change) ? "together" : "rolling";
    if (keepsOldQuorumWithoutLeavers(situation, change)) return { kind };
    if (keepsOldQuorumWithLeaver(change)) return { kind, lateLeaver: change.liveLeaver };
  }

  // Any restart would lose the quorum.
  if (mayLoseQuorum && isWorthLosingQuorum(change) && canRegainQuorum(change)) return { kind: "together" };
  const downMembers = subtract(change.oldList, [...situation.running]);
  return { kind: "refused", problem: quorumNotKeptProblem(change, downMembers) };
}

function toListChange(situation: Situation, transition: Transition): ListChange {
  const { before, members, added, removed, catchesUp, restarts } = transition;
  return {
    oldList: before,
    newList: members,
    added,
    leavers: removed,
    live: members.filter((name) => isLive(situation, name)),
    liveLeaver: removed.find((name) => isLive(situation, name)),
    isCatchUp: catchesUp === true,
    restarts,
  };
}

function mayHaveDisjointMajorities({ oldList, newList, isCatchUp }: ListChange): boolean {
  return !isCatchUp && !doQuorumsOverlap(oldList.length, newList.length);
}

/** Whether the round both removes and adds members, and the survivors alone are a majority of the new list. */
function isSafeReplacement(situation: Situation, { newList, added, leavers, live }: ListChange): boolean {
  // A leaver that no server lists any more only remains to be cleaned up, and is not being replaced.
  const removesMember = leavers.some((name) => isListed(situation, name));
  const survivors = subtract(live, added);
  return removesMember && added.length > 0 && hasMajority(newList, survivors);
}

/** Whether a majority of the new list stays up while one server restarts. */
function keepsNewQuorum({ newList, live, restarts }: ListChange): boolean {
  return restarts === "none" || canSpareOne(newList, live);
}

/**
 * Whether an unreachable leaver could become a second leader during a rolling restart. Its server may still run, and may have
 * missed the previous change of members, so the safety rule does not cover its list.
 *
 * For example, d is removed from [a, b, c, d], and still has the list [a, b, d] from before c was added. Then b and c, already
 * restarted, are a majority of [a, b, c], while a, not yet restarted, gives d a majority of [a, b, d]. Such a split needs an old
 * list of even size, or a second unreachable member. If the survivors restart together, none is left to follow d.
 */
function mayLeadWithOldList(situation: Situation, { oldList, leavers }: ListChange): boolean {
  const { unreachable } = situation;
  const hasUnreachableLeaver = leavers.some(
    (name) => isListed(situation, name) && unreachable.includes(name),
  );
  return hasUnreachableLeaver && (oldList.length % 2 === 0 || unreachable.length > 1);
}

/** Whether the leader keeps a majority of the old list if the leavers, if there are any, are stopped first. */
function keepsOldQuorumWithoutLeavers(
  { leader, running }: Situation,
  { oldList, leavers, live, liveLeaver, restarts }: ListChange,
): boolean {
  // Right after a leaver has stopped, only the servers that run already can vote. Stopped members are started later.
  const takesVoteFromLeader = leader !== undefined && liveLeaver !== undefined;
  if (takesVoteFromLeader && !hasMajority(oldList, subtract([...running], leavers))) return false;
  // When the followers restart, all live members vote, except the follower that is restarting.
  return restarts !== "followers" || canSpareOne(oldList, live);
}

/** Whether the leader keeps a majority of the old list if the leaver goes on voting while the followers restart. */
function keepsOldQuorumWithLeaver({ oldList, live, liveLeaver }: ListChange): boolean {
  return liveLeaver !== undefined && canSpareOne(oldList, [...live, liveLeaver]);
}

/** The quorum is given up only to remove a dead member or to finish an interrupted round, and never for a voluntary resize. */
function isWorthLosingQuorum({ added, liveLeaver, isCatchUp }: ListChange): boolean {
  const beginsAddition = added.length > 0 && !isCatchUp;
  return liveLeaver === undefined && !beginsAddition;
}

/** Whether the live members can elect a leader after a joint restart, whichever of the two lists they have. */
function canRegainQuorum({ oldList, newList, live }: ListChange): boolean {
  return newList.length >= MIN_ROLLING_MEMBERS && hasMajority(oldList, live) && hasMajority(newList, live);
}

const quorumNotKeptProblem = defineProblem(
  "change-loses-quorum",
  ({ oldList, newList, added, leavers }: ListChange, down: readonly string[]) => {
    const change: string[] = [];
    if (added.length > 0) change.push(`adding ${added.join(", ")}`);
    if (leavers.length > 0) change.push(`removing ${leavers.join(", ")}`);
    const isSmall = Math.min(newList.length, oldList.length) < MIN_ROLLING_MEMBERS;
    return {
      where: "hosts",
      message:
        `${change.join(" and ")} loses the quorum while a server restarts: the ensemble then has ${oldList.length} ` +
        `${oldList.length === 1 ? "member" : "members"}${down.length > 0 ? `, with ${down.join(", ")} down` : ""}.`,
      ...(isSmall
        ? advise`Keep at least ${MIN_ROLLING_MEMBERS} ${restore("hosts", "members")}, and replace a dead one instead of removing it. A smaller ensemble cannot change its members while it serves, so migrate its data to another one.`
        : advise`Bring ${repair(down, "the members that are down")} back first. ${OR}Or replace each dead one with a new host, and resize afterwards.`),
    };
  },
);
