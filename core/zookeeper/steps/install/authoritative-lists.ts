/**
 * Decides whose list of members (the `server.N` lines of zoo.cfg) to believe when the servers of a managed ensemble disagree, and
 * whether such lists can still have a quorum. Pure.
 */
import { hasMajority } from "../../config/members";
import { listsAddress, type Voter } from "./installation";

/** What was found on a reachable host. */
export interface Sighting {
  readonly address: string;
  readonly isRunning: boolean;
  /** The list of members in its zoo.cfg. Empty if no server is configured there. */
  readonly voters: readonly Voter[];
}

/**
 * Selects the servers whose lists are to be believed. Two kinds are left out:
 * - A server that no other server lists. It has no vote, and may have the list of an abandoned change.
 * - A stopped server, unless no server runs. It may have been removed long ago, and is reconfigured before it starts.
 */
export function selectAuthoritative<Seen extends Sighting>(servers: readonly Seen[]): Seen[] {
  const configured = servers.filter(({ voters }) => voters.length > 0);
  const listed = dropUnlisted(configured);
  const running = listed.filter(({ isRunning }) => isRunning);
  return running.length > 0 ? running : listed;
}

function dropUnlisted<Seen extends Sighting>(servers: Seen[]): Seen[] {
  const listed = servers.filter((server) => isListedByAnother(server, servers));
  // If no server lists another, as when only one host can be reached, there are no better lists than theirs.
  if (listed.length === 0) return servers;
  if (listed.length === servers.length) return servers;
  // A server that was dropped may have been the only one to list another server.
  return dropUnlisted(listed);
}

function isListedByAnother(server: Sighting, servers: readonly Sighting[]): boolean {
  return servers.some((other) => other !== server && listsAddress(other.voters, server.address));
}

/** Whether the members that are left are too few for a quorum of any of these lists. False if there is no list. */
export function isMajorityLost(
  lists: readonly (readonly Voter[])[],
  isLost: (voter: Voter) => boolean,
): boolean {
  return lists.length > 0 && lists.every((voters) => !hasMajority(voters, (voter) => !isLost(voter)));
}
