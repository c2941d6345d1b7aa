/**
 * Refuses to remove a member from a managed ensemble while its server runs on a host that we cannot log in to, because nobody could
 * then stop and disable that server. Such a member is _lost_. The reachable hosts are asked whether they can see it. Changes nothing.
 */
import { defineProblem, requireNoProblems, type Problem } from "../../engine/errors";
import {
  advise,
  disableServerAt,
  OR,
  replaceHost,
  restore,
  SAME_COMMAND,
  UP,
  type Advice,
} from "../../engine/remedy";
import type { Hosts } from "../../host/contract";
import { listServersThatReach } from "../../migration/preflight/members/former-members";
import { getHostAddress } from "../../zookeeper/config/args";
import type { Server } from "../../zookeeper/server/ensemble";
import type { Sighting } from "../../zookeeper/steps/install/authoritative-lists";
import type { Roster } from "../../zookeeper/steps/install/roster";

interface LostMemberFacts {
  /** The leaving members that Pulumi's state has. Any other leaving member is known only from the servers' zoo.cfg. */
  readonly leavingWithLogin: Hosts;
  readonly reachedServers: readonly Server[];
  /** Whether each reachable host's server runs, and which voters it lists, by name. */
  readonly sightings: ReadonlyMap<string, Sighting>;
}

/** @throws Refusal */
export async function requireLostMembersStopped(roster: Roster, facts: LostMemberFacts): Promise<void> {
  const problems = await Promise.all(roster.lost.map((name) => checkLostMember(name, roster, facts)));
  requireNoProblems(problems.flat());
}

async function checkLostMember(name: string, roster: Roster, facts: LostMemberFacts): Promise<Problem[]> {
  const address = getHostAddress(roster.args.hosts, name);
  const seenBy = await listServersThatReach(facts.reachedServers, address);
  if (seenBy.length === 0) return [];
  if (name in facts.leavingWithLogin)
    return [leaverUnreachableProblem(name, seenBy, advisePuttingBack(restore("hosts")))];
  // Pulumi's state lacks this member, so the operator knows it only by its address.
  return [leaverUnreachableProblem(address, seenBy, adviseOnUnnamedMember(address, roster, facts))];
}

/** The member should go back into the argument `hosts`, so that it gets a login, unless that would enlarge the ensemble. */
function adviseOnUnnamedMember(
  address: string,
  { args, wanted }: Roster,
  { sightings }: LostMemberFacts,
): Advice {
  const runningServers = [...sightings.values()].filter(({ isRunning }) => isRunning);
  const voterLists = runningServers.map(({ voters }) => voters);
  const listedAddresses = voterLists.flat().map((voter) => voter.address);

  // A wanted host that no running server lists has not joined yet, so the member can take its place.
  const successor = wanted.find((name) => !listedAddresses.includes(getHostAddress(args.hosts, name)));
  if (successor)
    return advisePuttingBack(advise`${toHostsEdit(successor, address)} in place of ${successor},`);

  // If the ensemble still has more voters than are wanted, the member fits beside the others, with its address as its name.
  const hasRoom = voterLists.some((voters) => voters.length > wanted.length);
  if (hasRoom) return advisePuttingBack(toHostsEdit(address, address));

  return advise`Its replacement has begun, so ${disableServerAt(address, "switch that host off")}, and run ${SAME_COMMAND} again.`;
}

/** Reads as the word "hosts", and records the operator's action as data: to put `address` in the place of the host `name`. */
function toHostsEdit(name: string, address: string): Advice {
  return { ...replaceHost(name, address), fix: "hosts" };
}

function advisePuttingBack(place: Advice): Advice {
  return advise`Put it back into ${place} with a login that works, run ${UP}, and then remove it. ${OR}Or switch that host off.`;
}

const leaverUnreachableProblem = defineProblem(
  "leaving-member-unreachable",
  (where: string, seenBy: readonly string[], advice: Advice) => ({
    where,
    message:
      `this member was removed from the argument hosts, but its server runs, as ${seenBy.join(" and ")} can see. ` +
      "There is no login with which it could be stopped and disabled.",
    ...advice,
  }),
);
