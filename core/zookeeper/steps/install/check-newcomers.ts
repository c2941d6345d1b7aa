/**
 * Refuses to add a host that already has a ZooKeeper server or data, because that data could replace the ensemble's in
 * an election. Pure.
 *
 * The exception is a host whose data came from this ensemble, because an earlier run was interrupted while it added the
 * host. Either of two signs shows that:
 * 1. The earlier run found the host empty, and stored a record of the server id that it issued to the host (`roster.ts`).
 *    This counts only while there is a leader. A separate check, `checkNoMemberAheadOfLeader`, can then refuse a host
 *    whose data would win the next election.
 * 2. The host's server runs with a zoo.cfg that has the current ids. This needs neither a record nor a leader. A former
 *    member that has come back runs too, but with outdated ids.
 */
import { defineProblem, type Problem } from "../../../engine/errors";
import { advise, OR, replaceHost, unset, UP } from "../../../engine/remedy";
import { assignServerIds, getHostAddress, type EnsembleArgs } from "../../config/args";
import { listVersionDirs } from "../../server/data/data-directory";
import { hasTransactions } from "../../server/member-data";
import { findServerId, type Voter } from "./installation";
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
    const wasIssuedId = roster.issuedEarlier?.includes(state.name);
    if (wasIssuedId && includesLeader(servers)) continue;
    if (runsWithCurrentIds(roster.args, newcomer)) continue;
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

function runsWithCurrentIds(args: EnsembleArgs, { state, peersLists }: Newcomer): boolean {
  const { name, mode, voters: ownServerLines = [] } = state;
  // The roster has fixed every id already, so this only looks them up.
  const currentIds = assignServerIds(args);
  const ownId = findServerId([ownServerLines], getHostAddress(args.hosts, name));
  if (mode === "down" || ownId !== currentIds.get(name)) return false;

  // The peers' lists differ after an interrupted round, so agreeing with one of them is enough.
  return peersLists.some((members) => hasLineForEach(ownServerLines, members, currentIds));
}

/** Whether the `server.N` lines include the current id of each of these members. */
function hasLineForEach(
  serverLines: readonly Voter[],
  members: MemberList,
  currentIds: ReadonlyMap<string, number>,
): boolean {
  const listedIds = new Set<number | undefined>(serverLines.map(({ id }) => id));
  return members.every((member) => listedIds.has(currentIds.get(member)));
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
