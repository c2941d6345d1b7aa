/**
 * Refuses to add a host that already has a ZooKeeper server or data, because that data could replace the ensemble's in
 * an election. The exception is a host whose data came from this ensemble, during a run that was interrupted while it
 * added the host. Pure.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, replaceHost, unset, UP } from "../../../engine/remedy";
import { assignServerIds, getHostAddress, type EnsembleArgs } from "../../config/args";
import { listVersionDirs } from "../../server/data/data-directory";
import { hasTransactions } from "../../server/member-data";
import { findServerId } from "./installation";
import { subtract } from "./member-lists";
import type { ServerState } from "./observe";
import type { Roster } from "./roster";
import { includesLeader } from "./situation";

/** The names in one server's `server.N` lines. */
type MemberList = readonly string[];

/** A wanted host that no other server has in its list of members. */
interface Newcomer {
  readonly state: ServerState;
  /** The lists of all other servers. */
  readonly peersLists: readonly MemberList[];
}

/** @param lists each server's list of members, by the server's name */
export function checkNewcomersEmpty(
  roster: Roster,
  servers: readonly ServerState[],
  lists: ReadonlyMap<string, MemberList>,
): Problem[] {
  const problems: Problem[] = [];
  for (const newcomer of listNewcomers(roster, servers, lists)) {
    const { state } = newcomer;
    if (isEmptyAndStopped(state)) continue;
    // An interrupted addition is recognized by the record that it has left, or else by the server that it has started.
    if (wasAdmittedEarlier(roster, state, servers) || runsWithCurrentIds(roster.args, newcomer)) continue;
    const replacedAddress = findReplacedAddress(roster, newcomer);
    problems.push(newcomerHasDataProblem(state.name, listVersionDirs(roster.args), replacedAddress));
  }
  return problems;
}

function listNewcomers(
  { wanted }: Roster,
  servers: readonly ServerState[],
  lists: ReadonlyMap<string, MemberList>,
): Newcomer[] {
  const newcomers: Newcomer[] = [];
  for (const state of servers.filter(({ name }) => wanted.includes(name))) {
    const peersLists = [...lists].filter(([peer]) => peer !== state.name).map(([, list]) => list);
    // If no other server has a list, nothing shows that the host is new.
    const isNew = peersLists.length > 0 && !peersLists.flat().includes(state.name);
    if (isNew) newcomers.push({ state, peersLists });
  }
  return newcomers;
}

function isEmptyAndStopped({ data, mode }: ServerState): boolean {
  return !hasTransactions(data) && mode === "down";
}

/**
 * Whether an earlier run has found the host empty and issued its id, so that its data came from this ensemble. That
 * counts only while there is a leader. `checkNoMemberAheadOfLeader` can then compare the host's data with the leader's,
 * and refuses a host that would win the next election.
 */
function wasAdmittedEarlier(
  { issuedEarlier = [] }: Roster,
  { name }: ServerState,
  servers: readonly ServerState[],
): boolean {
  return issuedEarlier.includes(name) && includesLeader(servers);
}

/**
 * Whether the server runs with a zoo.cfg that has the current ids, both its own and those of the members. A former
 * member that has come back runs too, but its zoo.cfg has outdated ids.
 */
function runsWithCurrentIds(args: EnsembleArgs, { state, peersLists }: Newcomer): boolean {
  const { name, mode, voters: ownConfig = [] } = state;
  const currentIds = assignServerIds(args);
  const hasOwnId = findServerId([ownConfig], getHostAddress(args.hosts, name)) === currentIds.get(name);
  const isInOwnConfig = (member: string) => ownConfig.some(({ id }) => id === currentIds.get(member));
  // The peers' lists differ after an interrupted round, so agreeing with one of them is enough.
  const hasMembersIds = peersLists.some((members) => members.every(isInOwnConfig));
  return mode !== "down" && hasOwnId && hasMembersIds;
}

/** If the arguments drop a member that the peers still list, the newcomer was probably meant to replace that member. */
function findReplacedAddress({ args, wanted }: Roster, { peersLists }: Newcomer): string | undefined {
  const [droppedMember] = subtract(peersLists.flat(), wanted);
  return droppedMember === undefined ? undefined : getHostAddress(args.hosts, droppedMember);
}

const newcomerHasDataProblem = defineProblem(
  "new-member-has-data",
  (name: string, directories: readonly string[], memberAddress: string | undefined) => ({
    where: name,
    message:
      "this host is not a member, but has a ZooKeeper server or its data. " +
      "That data could replace the ensemble's in an election.",
    ...advise`Check hosts.${name} for a typo. ${adviseWithdrawal(name, memberAddress)}, and run ${UP}.
      ${OR}Or, if nobody needs that data, stop the server and rename ${directories.join(" and ")} there.`,
  }),
);

/** @param address the member that the host was to replace, if any */
function adviseWithdrawal(name: string, address: string | undefined) {
  if (address === undefined) return advise`Take ${unset(`hosts.${name}`, name)} out of hosts`;
  return advise`Keep the member that the servers list: ${replaceHost(name, address)}`;
}
