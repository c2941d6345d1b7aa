/**
 * Decides whether a change of a managed ensemble begins with a _catch-up_: a round that introduces no new list of
 * members (the `server.N` lines of zoo.cfg), and only brings every server to the current list. Pure. There are three
 * reasons for a catch-up:
 *
 * 1. The members do not change. The catch-up is then the only round, and applies new settings.
 * 2. An earlier round was interrupted, so two lists are in use. No third list may appear until every server has the same.
 * 3. Stopped members must rejoin before the first change of members.
 *
 * In the `Situation`, `lists` has each server's own list, `wanted` is the final list, and `current` is the list from which
 * the change continues. The leader may not have `current` yet. A _leaver_ is a member that is not wanted any more.
 *
 * For example, a round that adds d was interrupted. b and c have [a, b, c, d], which is `current`, and the leader a still
 * has [a, b, c]. The catch-up goes from [a, b, c] to [a, b, c, d], with d in `added`, and only the leader restarts.
 */
import { hasMajority, isSameSet, subtract } from "./member-lists";
import { isRetired, type Situation } from "./situation";
import type { Restarts, Transition } from "./transitions";

/** @param next the first change of members, if there is one */
export function findCatchUp(situation: Situation, next: Transition | undefined): Transition | undefined {
  const { lists, current, leader } = situation;
  const lagging = listLaggingMembers(situation);
  const leftovers = listLeftovers(situation);
  const wasInterrupted = lagging.length > 0 || leftovers.length > 0;
  const membersStay = next === undefined;
  // The header's three reasons, in order.
  const isNeeded = membersStay || wasInterrupted || mustStartMembersFirst(situation, next);
  if (!isNeeded) return undefined;

  const leaderList = leader === undefined ? undefined : lists.get(leader);
  return {
    kind: "catchUp",
    oldList: leaderList ?? current,
    newList: current,
    // The interrupted round was adding the members that some server does not list yet, and removing the leftovers.
    added: [...new Set(lagging.flatMap(({ list }) => subtract(current, list)))],
    removed: leftovers,
    restartsUnderLeader: classifyRestarts(lagging, leader),
  };
}

/** A member whose own list is not the current one. */
interface LaggingMember {
  readonly name: string;
  readonly list: readonly string[];
}

function listLaggingMembers({ lists, current }: Situation): LaggingMember[] {
  const servers = [...lists].map(([name, list]) => ({ name, list }));
  return servers.filter(({ name, list }) => current.includes(name) && !isSameSet(list, current));
}

/**
 * Lists the hosts whose removal is unfinished: a member still lists them, or they are not _retired_ yet, which means
 * stopped, disabled and without a systemd unit.
 */
function listLeftovers({ servers, hosts, wanted, lists, current }: Situation): string[] {
  const formerMembers = subtract(hosts, [...current, ...wanted]);
  const stillListed = current.flatMap((member) => lists.get(member) ?? []);
  const notRetired = servers.filter((state) => !isRetired(state)).map(({ name }) => name);
  return formerMembers.filter((name) => stillListed.includes(name) || notRetired.includes(name));
}

/** Counts only the restarts that could cost a leader its quorum. Without a leader, lagging members restart at no such risk. */
function classifyRestarts(lagging: readonly LaggingMember[], leader: string | undefined): Restarts {
  if (leader === undefined || lagging.length === 0) return "nobody";
  return lagging.some(({ name }) => name !== leader) ? "anyFollower" : "onlyLeader";
}

/** Whether the stopped members have to rejoin with the current list before the next transition. */
function mustStartMembersFirst(situation: Situation, next: Transition): boolean {
  const { current, leader, running } = situation;
  const stopped = subtract(current, [...running]);
  if (leader === undefined || stopped.length === 0) return false;
  return hasOutdatedLeaver(situation, stopped) || needsVotesOfStoppedMembers(next, running);
}

/**
 * The planner may start a stopped leaver for the sake of its vote (`startableLeavers`), normally with the zoo.cfg that
 * the leaver has. If members were added since it stopped, its list is shorter than the current list. It would ignore a
 * leader that is not on its list, so it needs the current list first.
 */
function hasOutdatedLeaver(
  { servers, current, startableLeavers }: Situation,
  stopped: readonly string[],
): boolean {
  const leaversToStart = servers.filter(
    ({ name }) => stopped.includes(name) && startableLeavers.includes(name),
  );
  return leaversToStart.some(({ voters = [] }) => voters.length < current.length);
}

function needsVotesOfStoppedMembers({ newList, removed }: Transition, running: ReadonlySet<string>): boolean {
  // Adding a member may raise the size of a majority.
  const onlyAdds = removed.length === 0;
  if (onlyAdds) return true;
  // Removing a stopped member takes no vote away.
  const removesStoppedMember = removed.some((name) => !running.has(name));
  if (removesStoppedMember) return false;
  // A running member is removed, so the other running members must be a majority of the next list.
  return !hasMajority(newList, subtract([...running], removed));
}
