/**
 * Chooses the sequence of member lists (the `server.N` lines of zoo.cfg) through which an ensemble passes on its way to
 * the wanted one. For example, replacing c with d goes from [a, b, c] through [a, b, c, d] to [a, b, d]. Each
 * transition from one list to the next becomes a round, for which `restart-method.ts` then chooses how the servers restart.
 * Pure.
 *
 * A member is live if it runs or will be started, and otherwise dead. A leaver is a member that is not wanted any more.
 */
import { getMajoritySize } from "../../config/members";
import { doQuorumsOverlap, hasMajority, isSameSet, subtract } from "./member-lists";
import { isLive, isRetired, type Situation } from "./situation";

/** What a round has to achieve. `restart-method.ts` decides how. */
export interface Transition {
  /** Set if the round introduces no new list, and only brings every server to the current one ({@link findCatchUp}). */
  readonly catchesUp?: true;
  /** The list that the leader has when the round begins. */
  readonly before: readonly string[];
  /** The list of members after the round. */
  readonly members: readonly string[];
  /** The members that join. In a catch-up, the members that some server does not list yet. */
  readonly added: readonly string[];
  /** The members that leave. In a catch-up, the former members whose removal is unfinished. */
  readonly removed: readonly string[];
  /** Which servers must restart to get the list while there is a leader. `followers` may include the leader. */
  readonly restarts: "none" | "leaderOnly" | "followers";
}

/** Divides the change into transitions, each of which begins with the list that the previous one has left. */
export function listMemberChanges(situation: Situation): Transition[] {
  const transitions: Transition[] = [];
  for (const exchange of listExchanges(situation)) {
    const before = transitions.at(-1)?.members ?? situation.current;
    const members = [...subtract(before, exchange.removed), ...exchange.added];
    const added = subtract(members, before);
    const removed = subtract(before, members);
    transitions.push({ members, before, added, removed, restarts: "followers" });
  }
  return transitions;
}

/** The members that come and go in one round. */
type Exchange = Pick<Transition, "added" | "removed">;

/**
 * Orders the change. Except in the first exchange, members come and go one at a time:
 * 1. Dead leavers are removed, because they raise the size of a majority without voting.
 * 2. New members are added.
 * 3. Live leavers are removed, so that consumers can be repointed before. The leader is last, which saves an election.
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
 * Chooses the dead leavers that go in the first round, and the new members that must come in that same round. Usually one
 * member goes and none comes.
 *
 * For example, d and e of [a, b, c, d, e] are unreachable, and go together. With the list [a, b, c], the quorum {a, b} would
 * not overlap with the old quorum {c, d, e}. So f comes in: a quorum of [a, b, c, f] needs three votes, and f has none yet.
 */
function chooseFirstExchange(
  situation: Situation,
  dead: readonly string[],
  joining: readonly string[],
): Exchange {
  const size = situation.current.length;
  const removed = chooseFirstLeavers(situation, dead);
  // If the live members are a bare majority, none of them can restart without losing the quorum, so one must be added.
  const isBareMajority = size - dead.length === getMajoritySize(size);
  let addedCount = isBareMajority ? 1 : 0;
  while (addedCount < joining.length && !doQuorumsOverlap(size, size - removed.length + addedCount))
    addedCount++;
  return { removed, added: joining.slice(0, addedCount) };
}

function chooseFirstLeavers({ unreachable }: Situation, dead: readonly string[]): string[] {
  // Unreachable servers may still run with the old list. If they left one by one, they could together with one survivor
  // form a quorum of that list, and elect a second leader. So they all leave at once.
  const unreachableLeavers = dead.filter((name) => unreachable.includes(name));
  if (unreachableLeavers.length > 1) return unreachableLeavers;
  return dead.slice(0, 1);
}

/**
 * Returns the _catch-up_, the transition that brings every server to the current list, if one is needed:
 * - The members do not change, so there is no `next`. The catch-up is then the only round, and applies new settings.
 * - An earlier round was interrupted.
 * - Stopped members must rejoin before the `next` transition.
 */
export function findCatchUp(situation: Situation, next: Transition | undefined): Transition | undefined {
  const { lists, current, leader } = situation;
  const lagging = listLaggingMembers(situation);
  const leftovers = listLeftovers(situation);
  const wasInterrupted = lagging.length > 0 || leftovers.length > 0;
  const isNeeded = next === undefined || wasInterrupted || mustStartMembersFirst(situation, next);
  if (!isNeeded) return undefined;

  const leaderList = leader === undefined ? undefined : lists.get(leader);
  return {
    catchesUp: true,
    before: leaderList ?? current,
    members: current,
    added: [...new Set(lagging.flatMap(({ list }) => subtract(current, list)))],
    removed: leftovers,
    restarts: classifyRestarts(lagging, leader),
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

/** Lists the hosts whose removal is unfinished: a member still lists them, or they are not retired yet. */
function listLeftovers({ servers, hosts, wanted, lists, current }: Situation): string[] {
  return subtract(hosts, [...current, ...wanted]).filter((name) => {
    const isListedByMember = current.some((member) => lists.get(member)?.includes(name));
    return isListedByMember || servers.some((state) => state.name === name && !isRetired(state));
  });
}

function classifyRestarts(
  lagging: readonly LaggingMember[],
  leader: string | undefined,
): Transition["restarts"] {
  if (leader === undefined || lagging.length === 0) return "none";
  return lagging.some(({ name }) => name !== leader) ? "followers" : "leaderOnly";
}

/** Whether the stopped members have to rejoin with the current list before the next transition. */
function mustStartMembersFirst(situation: Situation, next: Transition): boolean {
  const { current, leader, running } = situation;
  const stopped = subtract(current, [...running]);
  if (leader === undefined || stopped.length === 0) return false;
  return hasOutdatedLeaver(situation, stopped) || needsVotesOfStoppedMembers(next, running);
}

/**
 * A stopped leaver is normally started with the zoo.cfg that it has. If members were added since it stopped, its list is
 * shorter than the current one. It would ignore a leader that is not on its list, so it needs the current list first.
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

function needsVotesOfStoppedMembers({ members, removed }: Transition, running: ReadonlySet<string>): boolean {
  // Adding a member may raise the size of a majority.
  const onlyAdds = removed.length === 0;
  if (onlyAdds) return true;
  // Removing a stopped member takes no vote away.
  const removesStoppedMember = removed.some((name) => !running.has(name));
  if (removesStoppedMember) return false;
  // A running member is removed, so the other running members must be a majority of the next list.
  return !hasMajority(members, subtract([...running], removed));
}
