/**
 * Combines the wanted hosts with the members that the servers are configured with, and gives each its server id. Pure.
 *
 * ZooKeeper knows a member only by its id: it counts the votes and acknowledgements of any server that claims a listed
 * id, whatever its address (`FastLeaderElection.validVoter`, `Leader.processAck`). So the survivors fence a former member
 * by no longer listing its id, and an id passes to another host only from a server that is disabled first.
 *
 * A host is matched with its member by address, so renaming it changes nothing.
 */
import { listHostNames } from "../../../arguments/hosts";
import { defineProblem, Refusal } from "../../../engine/errors";
import { advise, replaceHost, unset, UP } from "../../../engine/remedy";
import type { Hosts } from "../../../host/contract";
import { assignServerIds, getHostAddress, type EnsembleArgs } from "../../config/args";
import { mayUseId, mergeIdRecords, type IdRecord } from "../../server/id-records";
import { findServerId, type Voter } from "./installation";

/** Every host that takes part in a change of the ensemble. */
export interface Roster {
  /** The wanted arguments, with the leaving members added to `hosts`, and with every id in `myIds`. */
  readonly args: EnsembleArgs;
  /** The names in the user's `hosts`. */
  readonly wanted: readonly string[];
  /** The leaving members whose hosts cannot be reached, and whose servers do not run. */
  readonly lost: readonly string[];
  /** The server ids to record on the hosts before any server is changed. Absent if all are recorded already. */
  readonly idRecords?: readonly IdRecord[];
  /** The new hosts that an earlier run has found empty and given their ids. @default none */
  readonly admitted?: readonly string[];
}

/** What was found on a reachable host. */
export interface Sighting {
  readonly isRunning: boolean;
  /** Empty if no server is configured there. */
  readonly voters: readonly Voter[];
}

export interface RosterFacts {
  /** See {@link listLeavingHosts}. */
  readonly leaving: Hosts;
  /** By host name. Unreachable hosts are missing. */
  readonly sightings: ReadonlyMap<string, Sighting>;
  readonly records: readonly IdRecord[];
  /** The addresses outside the hosts that were given an id, and at which a server runs. */
  readonly runningOutside: readonly string[];
}

const REPLACED_SUFFIX = "-replaced";
const MAX_SERVER_ID = 255;

/** The roster of an ensemble whose members are exactly the wanted hosts. */
export function toPlainRoster(args: EnsembleArgs): Roster {
  return { args, wanted: listHostNames(args.hosts), lost: [] };
}

/** Returns the previous hosts whose addresses are no longer wanted. One whose name is reused becomes `NAME-replaced`. */
export function listLeavingHosts(wanted: Hosts, previous: Hosts): Hosts {
  const addresses = listHostNames(wanted).map((name) => getHostAddress(wanted, name));
  return Object.fromEntries(
    Object.entries(previous)
      .filter(([name]) => !addresses.includes(getHostAddress(previous, name)))
      .map(([name, host]) => [name in wanted ? name + REPLACED_SUFFIX : name, host]),
  );
}

/**
 * Selects the servers whose lists of members count. A stopped server is reconfigured before it starts, and may have
 * been removed long ago, so its list counts only if no server runs.
 */
export function selectAuthoritative<Server extends Sighting>(servers: readonly Server[]): Server[] {
  const configured = servers.filter(({ voters }) => voters.length > 0);
  const running = configured.filter(({ isRunning }) => isRunning);
  return running.length > 0 ? running : configured;
}

/** @throws Refusal if `myIds` contradicts the installed ids, or if two servers could get the same id */
export function buildRoster(
  args: EnsembleArgs,
  { leaving, sightings, records, runningOutside }: RosterFacts,
): Roster {
  const wanted = listHostNames(args.hosts);
  const lists = selectAuthoritative([...sightings.values()]).map(({ voters }) => voters);
  if (lists.length === 0) return buildFirstRoster(args, records);
  const hosts = { ...args.hosts, ...leaving };
  for (const { address } of lists.flat())
    if (!listHostNames(hosts).some((name) => getHostAddress(hosts, name) === address))
      hosts[address.replace(/\W/g, "-").replace(/^/, "at-")] = { connection: { host: address } };

  const ids = new Map<string, number>();
  for (const name of listHostNames(hosts)) {
    const address = getHostAddress(hosts, name);
    // A leaving host that no server lists any more may still have to be disabled.
    const ownList = wanted.includes(name) ? [] : [sightings.get(name)?.voters ?? []];
    const id = findServerId(lists, address) ?? findServerId(ownList, address);
    if (id !== undefined) ids.set(name, id);
  }
  // A former member that runs again still lists itself, with the id that its successor has now.
  for (const name of wanted) {
    const others = [...sightings].flatMap(([other, { voters }]) => (other === name ? [] : [voters]));
    const isShared = wanted.some((other) => other !== name && ids.get(other) === ids.get(name));
    if (isShared && findServerId(others, getHostAddress(hosts, name)) === undefined) ids.delete(name);
  }
  const changed = wanted.filter(
    (name) => ids.has(name) && ids.get(name) !== (args.myIds?.[name] ?? ids.get(name)),
  );
  if (changed.length > 0) throw new Refusal([idsChangedProblem(changed, args, ids)]);

  const leavers = [...ids.keys()].filter((name) => !wanted.includes(name));
  const isRunning = (name: string) => sightings.get(name)?.isRunning === true;
  const toVoters = (names: readonly string[]) =>
    [...ids].flatMap(([name, id]) =>
      names.includes(name) ? { name, id, address: getHostAddress(hosts, name) } : [],
    );
  const updates = toVoters(leavers).map(({ name, ...voter }): IdRecord => ({
    ...voter,
    wasLost: !sightings.has(name),
  }));
  for (const { name, id, address } of toVoters(wanted)) {
    const heir = findHeir({ id, address }, records, updates);
    if (!heir || !sightings.has(name)) continue;
    // The replacement of this member was abandoned. Its heir is configured only after the member has been disabled,
    // but somebody may have enabled the member again.
    const heirName = wanted.find((other) => getHostAddress(hosts, other) === heir.address);
    const isHeirConfigured = findServerId([sightings.get(heirName ?? "")?.voters ?? []], heir.address) === id;
    if (!isRunning(name) || isHeirConfigured || runningOutside.includes(heir.address))
      throw new Refusal([idPassedOnProblem(name, heir, heirName !== undefined)]);
    updates.push({ ...heir, isIssued: undefined });
  }

  const size = Math.max(...lists.map((voters) => voters.length));
  const dead = leavers.filter((name) => !isRunning(name));
  const canSpareOne = size - dead.length - 1 > size / 2;
  const newcomers = wanted.filter((name) => !ids.has(name));
  assignNewIds(args, ids, {
    records: mergeIdRecords([...records, ...updates]),
    // Standing in for a stopped member lets the others restart one at a time.
    vacant: toVoters(canSpareOne ? [] : dead)
      .map(({ id }) => id)
      .filter((id) => lists.flat().some((voter) => voter.id === id)),
  });
  for (const { id, address } of toVoters(newcomers))
    updates.push({ id, address, wasLost: false, isIssued: true });
  const isAdmitted = ({ id, address }: Voter) =>
    records.some((record) => record.isIssued && record.id === id && record.address === address);
  const admitted = toVoters(wanted)
    .filter(isAdmitted)
    .map(({ name }) => name);

  // A leaving host keeps the `files` that it has: their content for that host may be gone from the arguments.
  const files = Object.entries(args.files).map(([key, file]) => [key, { hosts: wanted, ...file }] as const);
  const all = { ...args, hosts, myIds: Object.fromEntries(ids), files: Object.fromEntries(files) };
  return {
    args: selectMembers(all, [...ids.keys()]),
    wanted,
    lost: leavers.filter((name) => !sightings.has(name)),
    ...(updates.length > 0 && { idRecords: mergeIdRecords([...records, ...updates]) }),
    ...(admitted.length > 0 && { admitted }),
  };
}

/**
 * Builds the roster of a new installation, without the ids that members of an earlier one may still use.
 * @throws Refusal if `myIds` has such an id
 */
export function buildFirstRoster(args: EnsembleArgs, records: readonly IdRecord[]): Roster {
  if (!records.some(mayUseId)) return toPlainRoster(args);
  const ids = new Map(
    [...assignServerIds(args)].filter(
      ([name, id]) => !findOtherHolder(records, id, getHostAddress(args.hosts, name)),
    ),
  );
  assignNewIds(args, ids, { records, vacant: [] });
  return { ...toPlainRoster({ ...args, myIds: Object.fromEntries(ids) }), idRecords: records };
}

/**
 * Finds the host to which a replacement has given the member's id, unless this change disables that host.
 * @param leaving the new records of the members that leave
 */
function findHeir(
  { id, address }: Voter,
  records: readonly IdRecord[],
  leaving: readonly IdRecord[],
): IdRecord | undefined {
  const hasLeft = records.some(
    (record) => record.id === id && record.address === address && !record.isIssued,
  );
  return [
    ...mergeIdRecords([...records, ...leaving]).filter(({ isIssued }) => isIssued),
    ...leaving.filter(({ wasLost }) => wasLost && hasLeft),
  ].find((record) => record.id === id && record.address !== address);
}

function findOtherHolder(records: readonly IdRecord[], id: number, address: string): IdRecord | undefined {
  return records.find((record) => mayUseId(record) && record.id === id && record.address !== address);
}

/** Adds the wanted hosts that are not members yet to `ids`. */
function assignNewIds(
  { hosts, myIds }: EnsembleArgs,
  ids: Map<string, number>,
  { records, vacant }: { readonly records: readonly IdRecord[]; readonly vacant: readonly number[] },
): void {
  const wanted = listHostNames(hosts);
  const listNewcomers = () => wanted.filter((name) => !ids.has(name));
  const isTaken = (id: number) => wanted.some((name) => ids.get(name) === id);
  const findRival = (name: string, id: number) => findOtherHolder(records, id, getHostAddress(hosts, name));
  const assignFirstFree = (name: string, candidates: readonly number[]) => {
    const id = candidates.find((candidate) => !isTaken(candidate) && !findRival(name, candidate));
    if (id !== undefined) ids.set(name, id);
  };
  for (const name of listNewcomers()) {
    const id = myIds?.[name];
    if (id === undefined) continue;
    if (isTaken(id)) throw new Refusal([idTakenProblem(name, id)]);
    const rival = findRival(name, id);
    if (rival) throw new Refusal([idOfFormerMemberProblem(name, rival)]);
    ids.set(name, id);
  }
  for (const name of listNewcomers()) {
    // A resumed change assigns the ids that were reviewed.
    const issued = records.filter(
      ({ isIssued, address }) => isIssued && address === getHostAddress(hosts, name),
    );
    assignFirstFree(name, [issued.map(({ id }) => id), ids.get(name + REPLACED_SUFFIX) ?? []].flat());
  }
  for (const name of listNewcomers()) {
    assignFirstFree(name, vacant);
    if (!ids.has(name)) ids.set(name, chooseUnusedId([...ids.values()], records));
  }
}

/** Returns the arguments of an ensemble that has only the named hosts, each with the id that it has in `args`. */
export function selectMembers(args: EnsembleArgs, names: readonly string[]): EnsembleArgs {
  const isSelected = ([name]: readonly [string, unknown]) => names.includes(name);
  return {
    ...args,
    hosts: Object.fromEntries(Object.entries(args.hosts).filter(isSelected)),
    myIds: Object.fromEntries([...assignServerIds(args)].filter(isSelected)),
  };
}

/** Returns the id after the highest that was ever used, or the lowest free one if that would exceed ZooKeeper's limit. */
function chooseUnusedId(currentIds: readonly number[], records: readonly IdRecord[]): number {
  let id = Math.max(...currentIds, ...records.map((record) => record.id)) + 1;
  if (id > MAX_SERVER_ID) id = 1;
  const taken = [...currentIds, ...records.filter(mayUseId).map((record) => record.id)];
  while (taken.includes(id)) id++;
  return id;
}

const idsChangedProblem = defineProblem(
  "installed-ids-changed",
  (names: readonly string[], { myIds }: EnsembleArgs, ids: ReadonlyMap<string, number>) => ({
    where: "myIds",
    found: names.map((name) => `${name}=${myIds?.[name]}`).join(", "),
    expected: `${names.map((name) => `${name}=${ids.get(name)}`).join(", ")}, as installed`,
    fix: "Set them back, or remove myIds: a member keeps its id for as long as it is a member.",
  }),
);

const idTakenProblem = defineProblem("myid-taken", (name: string, id: number) => ({
  where: `myIds.${name}`,
  found: `${id}, which another member has`,
  expected: "an id that no remaining member has",
  fix: "Choose another id, or leave it out.",
}));

const idOfFormerMemberProblem = defineProblem(
  "myid-of-former-member",
  (name: string, { id, address }: Voter) => ({
    where: `myIds.${name}`,
    found: `${id}, the id of the server at ${address}, which could not be disabled`,
    expected:
      "an id that no other server can start with, because two servers with one id can elect two leaders",
    fix: "Choose another id, or leave it out.",
  }),
);

const idPassedOnProblem = defineProblem(
  "member-id-passed-on",
  (name: string, { id, address }: Voter, isHeirWanted: boolean) => ({
    where: `hosts.${name}`,
    found: `a member whose id ${id} an interrupted replacement has given to ${address}`,
    expected: "one server for each id, because two can elect two leaders",
    ...(isHeirWanted
      ? advise`Finish the replacement first: take ${unset(`hosts.${name}`, name)} out of hosts, and run ${UP}.`
      : advise`Finish the replacement: ${replaceHost(name, address)}, and run ${UP}. Another new host will do too.`),
  }),
);
