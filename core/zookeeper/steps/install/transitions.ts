/**
 * Chooses the sequence of member lists (the `server.N` lines of zoo.cfg) through which an ensemble passes on its way to
 * the wanted one. For example, replacing c with d goes from [a, b, c] through [a, b, c, d] to [a, b, d]. Each
 * transition from one list to the next becomes a round, for which `restart-method.ts` then chooses how the servers restart.
 * Pure.
 *
 * A member is live if it runs or will be started, and otherwise dead. A leaver is a member that is not wanted any more.
 */
import { getMajoritySize } from "../../config/members";
import { doQuorumsOverlap, subtract } from "./member-lists";
import { isLive, type Situation } from "./situation";

/** What a round has to achieve. `restart-method.ts` decides how. */
export interface Transition {
  /**
   * This file makes changes of members. A catch-up (`catch-up.ts`) finishes an earlier change, or has the same list
   * before and after.
   */
  readonly kind: "memberChange" | "catchUp";
  /** The list that the leader has when the round begins. */
  readonly oldList: readonly string[];
  /** The list that every member has after the round. */
  readonly newList: readonly string[];
  /** The members whose addition this round completes. */
  readonly added: readonly string[];
  /** The members whose removal this round completes. */
  readonly removed: readonly string[];
  readonly restartsUnderLeader: Restarts;
}

/** Which servers must restart to get the new list, while the ensemble has a leader whose quorum could be lost. */
export type Restarts =
  /** Every server has the list already, or there is no leader. */
  | "nobody"
  | "onlyLeader"
  /** At least one follower restarts, and perhaps the leader too. */
  | "anyFollower";

/** Divides the change into transitions, each of which begins with the list that the previous transition has left. */
export function listMemberChanges(situation: Situation): Transition[] {
  const transitions: Transition[] = [];
  for (const exchange of listExchanges(situation)) {
    const oldList = transitions.at(-1)?.newList ?? situation.current;
    const newList = [...subtract(oldList, exchange.removed), ...exchange.added];
    const { added } = exchange;
    // These are the members in `exchange.removed`, but in the order of the list.
    const removed = subtract(oldList, newList);
    transitions.push({
      kind: "memberChange",
      oldList,
      newList,
      added,
      removed,
      restartsUnderLeader: "anyFollower",
    });
  }
  return transitions;
}

/** The members that come and go in one round. */
type Exchange = Pick<Transition, "added" | "removed">;

/**
 * Orders the change. Members come and go one at a time, except that the first removal of a dead leaver may have to take
 * other dead leavers with it, or bring new members in:
 * 1. Dead leavers are removed, because they raise the size of a majority without voting.
 * 2. New members are added.
 * 3. Live leavers are removed. They go last, so that consumers can be repointed to the new members while the old
 *    members still serve. The leader is the very last, which saves an election.
 */
function listExchanges(situation: Situation): Exchange[] {
  const { current, wanted, leader } = situation;
  // Members join at the end of the list, and leave from there too, so that shrinking retraces the steps of growing.
  const leaving = subtract(current, wanted).reverse();
  const joining = subtract(wanted, current);
  const dead = leaving.filter((name) => !isLive(situation, name));
  const live = subtract(leaving, dead);

  const toRemoval = (name: string): Exchange => ({ removed: [name], added: [] });
  const toAddition = (name: string): Exchange => ({ removed: [], added: [name] });
  const liveRemovals = [
    ...live.filter((name) => name !== leader).map(toRemoval),
    ...live.filter((name) => name === leader).map(toRemoval),
  ];
  if (dead.length === 0) return [...joining.map(toAddition), ...liveRemovals];

  const first = chooseFirstExchange(situation, dead, joining);
  return [
    first,
    ...subtract(dead, first.removed).map(toRemoval),
    ...subtract(joining, first.added).map(toAddition),
    ...liveRemovals,
  ];
}

/**
 * Chooses the dead leavers that go in the first round, and the new members that must come with them. Usually one goes
 * and none comes.
 */
function chooseFirstExchange(
  situation: Situation,
  dead: readonly string[],
  joining: readonly string[],
): Exchange {
  const oldSize = situation.current.length;
  const removed = chooseFirstLeavers(situation, dead);
  // If the live members are a bare majority, none of them can restart without losing the quorum, so a member must be added.
  const isBareMajority = oldSize - dead.length === getMajoritySize(oldSize);
  const additionsForAvailability = isBareMajority ? 1 : 0;
  const additionsForSafety = countAdditionsForOverlap(oldSize, removed.length);
  // If too few members are joining, all are added, and `restart-method.ts` decides whether to refuse the round.
  return { removed, added: joining.slice(0, Math.max(additionsForAvailability, additionsForSafety)) };
}

/**
 * Counts the members to add so that every quorum of the new list overlaps with every quorum of the old list. A new member
 * raises the size of a majority, but starts only when no server has the old list any more. Until then, both quorums
 * consist of old members, and must overlap if their sizes add up to more than the old list has.
 *
 * For example, d and e leave [a, b, c, d, e] together, and {c, d, e} is an old quorum:
 *
 * | new list     | a quorum of old members | overlaps |
 * | ------------ | ----------------------- | -------- |
 * | [a, b, c]    | {a, b}                  | no       |
 * | [a, b, c, f] | {a, b, c}               | yes      |
 */
function countAdditionsForOverlap(oldSize: number, removedCount: number): number {
  let additions = 0;
  while (!doQuorumsOverlap(oldSize, oldSize - removedCount + additions)) additions++;
  return additions;
}

function chooseFirstLeavers({ unreachable }: Situation, dead: readonly string[]): string[] {
  // Unreachable servers may still run with the old list. If they left one by one, they could together with one survivor
  // form a quorum of that list, and elect a second leader. So they all leave at once.
  const unreachableLeavers = dead.filter((name) => unreachable.includes(name));
  if (unreachableLeavers.length > 1) return unreachableLeavers;
  return dead.slice(0, 1);
}
