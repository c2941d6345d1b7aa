/**
 * The operator has removed a member from a managed ensemble's `hosts`, and we cannot log in to that host. Such a member is _lost_.
 * That is fine if its machine is off. But if its server still runs, nobody could stop and disable that server, so the change is
 * refused. The reachable hosts are asked whether they can see it. Changes nothing.
 *
 * Most of this file words the way out. In an `advise` template, each placeholder prints some words, and also records the operator's
 * action as data, so that tests can carry the advice out. `OR` prints nothing, and marks where an alternative begins.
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
  withWording,
  type Advice,
} from "../../engine/remedy";
import type { Hosts } from "../../host/contract";
import { listServersThatReach } from "../../migration/preflight/members/former-members";
import { getHostAddress } from "../../zookeeper/config/args";
import type { Server } from "../../zookeeper/server/ensemble";
import type { Sighting } from "../../zookeeper/steps/install/authoritative-lists";
import type { Roster } from "../../zookeeper/steps/install/roster";

interface LostMemberFacts {
  /** The leaving members that Pulumi's state has, with their logins. Any other is known only from the servers' zoo.cfg. */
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

  const isInPulumiState = name in facts.leavingWithLogin;
  if (isInPulumiState) return [leaverUnreachableProblem(name, seenBy, adviseUndoingRemoval())];
  // The operator knows such a member only by its address.
  return [leaverUnreachableProblem(address, seenBy, adviseOnMemberMissingFromState(address, roster, facts))];
}

/**
 * The best way out is to put the member back into `hosts` with a login, so that it can be removed properly. But the next update must
 * not enlarge the ensemble by that, so the advice depends on how far the member's replacement has got.
 */
function adviseOnMemberMissingFromState(
  address: string,
  { args, wanted }: Roster,
  { sightings }: LostMemberFacts,
): Advice {
  const runningServers = [...sightings.values()].filter(({ isRunning }) => isRunning);
  const voterLists = runningServers.map(({ voters }) => voters);
  const listedAddresses = voterLists.flat().map((voter) => voter.address);

  // 1. A new host has not joined yet, because no running server lists it. The member can take that host's place in `hosts`.
  const newHost = wanted.find((name) => !listedAddresses.includes(getHostAddress(args.hosts, name)));
  if (newHost) return advisePuttingBackInPlaceOf(newHost, address);

  // 2. Every wanted host has joined, and the ensemble still has more voters than that. The member fits beside the wanted hosts.
  const hasRoom = voterLists.some((voters) => voters.length > wanted.length);
  if (hasRoom) return advisePuttingBackBesideOthers(address);

  // 3. A new host already has the member's place on some servers, so putting the member back would enlarge the ensemble.
  return advise`Its replacement has begun, so ${disableServerAt(address, "switch that host off")}, and run ${SAME_COMMAND} again.`;
}

function adviseUndoingRemoval(): Advice {
  return advise`Put it back into ${restore("hosts")} with a login that works, run ${UP}, and then remove it.
    ${OR}Or switch that host off.`;
}

function advisePuttingBackInPlaceOf(newHost: string, address: string): Advice {
  const hosts = withWording(replaceHost(newHost, address), "hosts");
  return advise`Put it back into ${hosts} in place of ${newHost}, with a login that works, run ${UP}, and then remove it.
    ${OR}Or switch that host off.`;
}

function advisePuttingBackBesideOthers(address: string): Advice {
  // The member has no name, so the recorded action adds an entry that is named after its address.
  const entryName = address;
  const hosts = withWording(replaceHost(entryName, address), "hosts");
  return advise`Put it back into ${hosts} with a login that works, run ${UP}, and then remove it.
    ${OR}Or switch that host off.`;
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
