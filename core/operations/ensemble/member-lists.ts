/**
 * Compares the wanted members of a managed ensemble with the lists of voters (the `server.N` lines) in its servers' zoo.cfg. Pure.
 *
 * Each server has its own list, and the lists differ after an interrupted change. A list does not count if no other server lists
 * its server, or if its server is stopped while others run, because such a list may be long out of date.
 */
import { listHostNames } from "../../arguments/hosts";
import { getHostAddress, type EnsembleArgs } from "../../zookeeper/config/args";
import { selectAuthoritative } from "../../zookeeper/steps/install/authoritative-lists";
import type { Voter } from "../../zookeeper/steps/install/installation";
import type { ServerState } from "../../zookeeper/steps/install/observe";
import type { Roster } from "../../zookeeper/steps/install/roster";
import type { RoundMembers } from "../../zookeeper/steps/install/rounds";

/** Returns the lists that count, one for each server. There is none before the first installation. */
export function listMemberLists(
  { hosts }: EnsembleArgs,
  servers: readonly ServerState[],
): (readonly Voter[])[] {
  const sightings = servers.map(({ name, voters = [], mode }) => ({
    address: getHostAddress(hosts, name),
    voters,
    isRunning: mode !== "down",
  }));
  return selectAuthoritative(sightings).map(({ voters }) => voters);
}

/** Lists the wanted hosts that no list has yet. A first installation has none, because there is no ensemble for them to join. */
export function listUnlistedHosts({ args, wanted }: Roster, servers: readonly ServerState[]): string[] {
  const listedAddresses = listMemberLists(args, servers)
    .flat()
    .map(({ address }) => address);
  if (listedAddresses.length === 0) return [];
  return wanted.filter((name) => !listedAddresses.includes(getHostAddress(args.hosts, name)));
}

/**
 * Builds a round that goes to the wanted members in one step. That is safe only while all servers are stopped, because no server
 * then votes with an old list. The caller adds the `kind`, which says how they are stopped.
 */
export function buildJointRound(roster: Roster, servers: readonly ServerState[]): RoundMembers {
  const { args, wanted } = roster;
  return {
    members: wanted,
    live: wanted,
    added: listUnlistedHosts(roster, servers),
    removed: listHostNames(args.hosts).filter((name) => !wanted.includes(name)),
  };
}
