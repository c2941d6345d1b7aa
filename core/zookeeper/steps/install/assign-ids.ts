/**
 * Chooses the server ids (`myid`) of new members, for `roster.ts`. An id belongs to one address for ever, because two
 * servers with one id can elect two leaders. So the hosts keep a record of every id that was ever used. Pure.
 */
import { listHostNames } from "../../../arguments/hosts";
import { defineProblem, Refusal } from "../../../engine/errors";
import { getHostAddress, type EnsembleArgs } from "../../config/args";
import type { IdRecord } from "../../server/id-records";
import type { Voter } from "./installation";

const MAX_SERVER_ID = 255;
/**
 * If a majority of the hosts is lost, an unfinished change may have issued ids that no surviving host has a record of.
 * New members skip this many ids, so that they do not get one of those.
 */
const IDS_SKIPPED_AFTER_LOST_MAJORITY = 10;

/**
 * Returns `knownIds`, with an id added for each host that has none. The first of these that exists is used:
 *
 * 1. the id that the user has set in `myIds`
 * 2. the id that an interrupted change has already issued to the host's address, so that the ids stay as reviewed
 * 3. an id that was never used
 *
 * @param options.records the ids that were ever used, with their addresses
 * @throws Refusal if `myIds` has an id that belongs to another address
 */
export function addNewIds(
  { hosts, myIds }: EnsembleArgs,
  knownIds: ReadonlyMap<string, number>,
  { records, hasLostMajority }: { readonly records: readonly IdRecord[]; readonly hasLostMajority: boolean },
): Map<string, number> {
  const highestId = Math.max(...knownIds.values(), ...records.map(({ id }) => id));
  // New ids follow the highest id that counts as taken, so the last of the skipped ids stands for them all.
  const skippedIds = hasLostMajority ? [highestId + IDS_SKIPPED_AFTER_LOST_MAJORITY] : [];
  const ids = new Map(knownIds);
  const members = [...ids]
    .filter(([name]) => name in hosts)
    .map(([name, id]) => ({ id, address: getHostAddress(hosts, name) }));
  const holders = [...records, ...members];
  for (const name of listHostNames(hosts).filter((newcomer) => !ids.has(newcomer))) {
    const address = getHostAddress(hosts, name);
    const id =
      myIds?.[name] ??
      findIssuedId(address, records, holders) ??
      chooseUnusedId([...skippedIds, ...ids.values(), ...Object.values(myIds ?? {})], records);
    const rival = findOtherHolder(holders, id, address);
    if (rival) throw new Refusal([idOfFormerMemberProblem(name, rival)]);
    ids.set(name, id);
  }
  return ids;
}

/** Finds a server that has, or has had, the id at another address. */
export function findOtherHolder(holders: readonly Voter[], id: number, address: string): Voter | undefined {
  return holders.find((holder) => holder.id === id && holder.address !== address);
}

/** Finds an id that was issued to this address, and that no server at another address has had. */
function findIssuedId(
  address: string,
  records: readonly IdRecord[],
  holders: readonly Voter[],
): number | undefined {
  return records
    .filter((record) => record.isIssued && record.address === address)
    .find(({ id }) => !findOtherHolder(holders, id, address))?.id;
}

/** Returns the id after the highest that was ever used, or the lowest free one if that would exceed ZooKeeper's limit. */
function chooseUnusedId(currentIds: readonly number[], records: readonly IdRecord[]): number {
  const takenIds = [...currentIds, ...records.map((record) => record.id)];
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
