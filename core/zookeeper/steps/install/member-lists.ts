/** Counts votes in lists of members, for the planning of rounds (`plan-rounds.ts`). A member is given by the name of its host. */
import { getMajoritySize } from "../../config/members";

/** An ensemble with fewer members loses its quorum whenever one of them restarts. */
export const MIN_ROLLING_MEMBERS = 3;

/** Whether the available servers are a majority of the members. An available server that is no member does not count. */
export function hasMajority(members: readonly string[], available: readonly string[]): boolean {
  return countVotes(members, available) >= getMajoritySize(members.length);
}

/** Whether the available servers remain a majority of the members while one of them restarts. */
export function canSpareOne(members: readonly string[], available: readonly string[]): boolean {
  return countVotes(members, available) > getMajoritySize(members.length);
}

/**
 * During a round, some servers have the old list of members and some the new. This tells whether a quorum of the old
 * list always shares a server with a quorum of the new list, so that there cannot be two leaders.
 *
 * Both quorums are drawn from the `sizeBefore` old members, and two subsets of those must overlap if their sizes add up
 * to more:
 * - From 5 members to 4, the quorums have 3 and 3 servers, and overlap.
 * - From 5 members to 3, they have 3 and 2 servers, and need not overlap.
 *
 * New members can be ignored. A round that only adds members adds just one, which is always safe. A round that replaces
 * members starts the new servers only when no server has the old list any more.
 */
export function doQuorumsOverlap(sizeBefore: number, sizeAfter: number): boolean {
  return getMajoritySize(sizeBefore) + getMajoritySize(sizeAfter) > sizeBefore;
}

/** The names that are not among `others`, in their original order. */
export function subtract(names: readonly string[], others: readonly string[]): string[] {
  return names.filter((name) => !others.includes(name));
}

export function isSameSet(names: readonly string[], others: readonly string[]): boolean {
  return names.length === others.length && subtract(names, others).length === 0;
}

function countVotes(members: readonly string[], available: readonly string[]): number {
  return members.filter((member) => available.includes(member)).length;
}
