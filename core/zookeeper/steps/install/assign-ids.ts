/**
 * Chooses the server ids (`myid`) of new members, for `roster.ts`. An id belongs to one address for ever, because two
 * servers with one id can elect two leaders. So the hosts keep a record of every id that was ever used. Pure.
 */
import { listHostNames } from "../../../arguments/hosts";
import { defineProblem, Refusal } from "../../../engine/errors";
import { getHostAddress, type EnsembleArgs } from "../../config/args";
import { MAX_SERVER_ID } from "../../config/members";
import type { IdRecord } from "../../server/id-records";
import type { Voter } from "./installation";

/**
 * If a majority of the hosts is lost, an unfinished change may have issued ids that no surviving host has a record of.
 * New members skip this many ids, so that they do not get one of those.
 */
const IDS_SKIPPED_AFTER_LOST_MAJORITY = 10;

interface IdHistory {
  /** The ids that were ever used, each with its address. */
  readonly records: readonly IdRecord[];
  /** Whether a majority of the members' hosts is lost, so that the records may be incomplete. */
  readonly hasLostMajority: boolean;
}

/**
 * Returns `knownIds`, with an id added for each wanted host that has none. The first of these that exists is used:
 *
 * 1. the id that the user has set in `myIds`
 * 2. the id that an interrupted change has already issued to the host's address, so that the ids stay as reviewed
 * 3. an id that was never used
 *
 * @param knownIds the ids that hosts have already, by name. It includes hosts that leave, which `args` no longer has
 * @throws Refusal if `myIds` has an id that belongs to another address
 */
export function addNewIds(
  args: EnsembleArgs,
  knownIds: ReadonlyMap<string, number>,
  history: IdHistory,
): Map<string, number> {
  const holders = listIdHolders(args, knownIds, history);
  const reservedIds = listReservedIds(args, knownIds, history);
  const newcomers = listHostNames(args.hosts).filter((name) => !knownIds.has(name));

  const ids = new Map(knownIds);
  for (const name of newcomers) {
    const address = getHostAddress(args.hosts, name);
    const id =
      args.myIds?.[name] ??
      findIssuedId(address, history, holders) ??
      chooseUnusedId([...reservedIds, ...ids.values()]);
    const rival = findOtherHolder(holders, id, address);
    if (rival) throw new Refusal([idOfFormerMemberProblem(name, rival)]);
    ids.set(name, id);
  }
  return ids;
}

/** Lists who has which id, or has had it: the servers on record, and the members that stay. */
function listIdHolders(
  { hosts }: EnsembleArgs,
  knownIds: ReadonlyMap<string, number>,
  { records }: IdHistory,
): Voter[] {
  const holders: Voter[] = [...records];
  for (const [name, id] of knownIds) {
    if (name in hosts) holders.push({ id, address: getHostAddress(hosts, name) });
  }
  return holders;
}

/** Lists the ids that {@link chooseUnusedId} must avoid. It continues after the highest of them. */
function listReservedIds(
  { myIds }: EnsembleArgs,
  knownIds: ReadonlyMap<string, number>,
  { records, hasLostMajority }: IdHistory,
): number[] {
  const usedIds = [...knownIds.values(), ...records.map(({ id }) => id)];
  const requestedIds = Object.values(myIds ?? {});
  if (!hasLostMajority) return [...usedIds, ...requestedIds];
  // If the highest used id is 5, this reserves 15, and the next new id is 16.
  const lastSkippedId = Math.max(...usedIds) + IDS_SKIPPED_AFTER_LOST_MAJORITY;
  return [...usedIds, ...requestedIds, lastSkippedId];
}

/** Finds a server that has, or has had, the id at another address. */
export function findOtherHolder(holders: readonly Voter[], id: number, address: string): Voter | undefined {
  return holders.find((holder) => holder.id === id && holder.address !== address);
}

/**
 * Finds the id that an interrupted change has issued to this address, unless another address has had that id. A record
 * is `issued` from just before its host is added until that host leaves, so a former member that comes back does not
 * get its old id.
 */
function findIssuedId(
  address: string,
  { records }: IdHistory,
  holders: readonly Voter[],
): number | undefined {
  const issued = records.filter((record) => record.status === "issued" && record.address === address);
  return issued.find(({ id }) => !findOtherHolder(holders, id, address))?.id;
}

/** Returns the id after the highest taken id, or the lowest free id if that would exceed ZooKeeper's limit. */
function chooseUnusedId(takenIds: readonly number[]): number {
  const nextId = Math.max(0, ...takenIds) + 1;
  if (nextId <= MAX_SERVER_ID) return nextId;
  let id = 1;
  while (takenIds.includes(id)) id++;
  return id;
}

const idOfFormerMemberProblem = defineProblem(
  "myid-of-former-member",
  (name: string, { id, address }: Voter) => ({
    where: `myIds.${name}`,
    message: `the id ${id} belongs to ${address} for ever, because two servers with one id can elect two leaders.`,
    fix: `Leave ${name} out of myIds, and it gets a new id.`,
  }),
);
