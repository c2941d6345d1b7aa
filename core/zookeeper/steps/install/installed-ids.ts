/**
 * Finds the server ids that the hosts of a managed ensemble have already, for `roster.ts`. Pure.
 *
 * A host's id normally comes from the members' `server.N` lines. If they lack the host, because a change of members was
 * interrupted, the host's own zoo.cfg may still tell.
 */
import { listHostNames } from "../../../arguments/hosts";
import { defineProblem, Refusal } from "../../../engine/errors";
import type { Hosts } from "../../../host/contract";
import { getHostAddress, type EnsembleArgs } from "../../config/args";
import type { IdRecord } from "../../server/id-records";
import { findOtherHolder } from "./assign-ids";
import type { Sighting } from "./authoritative-lists";
import { findServerId, type Voter } from "./installation";

interface IdEvidence {
  /** The names of the hosts that are members after the change. All other hosts leave. */
  readonly wanted: readonly string[];
  /** The lists of members that are believed, one for each server. */
  readonly lists: readonly (readonly Voter[])[];
  /** What was found on each reachable host, by name. */
  readonly sightings: ReadonlyMap<string, Sighting>;
  /** The ids that were ever used, each with its address. */
  readonly records: readonly IdRecord[];
}

/** Returns the id of each host that has one already, by name. */
export function readInstalledIds(hosts: Hosts, evidence: IdEvidence): Map<string, number> {
  const ids = new Map<string, number>();
  for (const name of listHostNames(hosts)) {
    const address = getHostAddress(hosts, name);
    const id = findServerId(evidence.lists, address) ?? findIdOfUnlistedHost(name, address, evidence);
    if (id !== undefined) ids.set(name, id);
  }
  return ids;
}

function findIdOfUnlistedHost(name: string, address: string, evidence: IdEvidence): number | undefined {
  const { wanted, lists, sightings, records } = evidence;
  const sighting = sightings.get(name);
  if (!sighting) return undefined;
  const ownId = findServerId([sighting.voters], address);
  if (ownId === undefined) return undefined;

  // A leaving host keeps its id in any case, because its server may still have to be disabled.
  if (!wanted.includes(name)) return ownId;
  // A wanted host keeps the id only if its server runs, as it does after an interrupted addition, and if no other host has ever
  // had that id.
  if (!sighting.isRunning) return undefined;
  if (findOtherHolder([...records, ...lists.flat()], ownId, address)) return undefined;
  return ownId;
}

/** @throws Refusal if `myIds` gives an installed member another id */
export function requireIdsUnchanged(args: EnsembleArgs, installedIds: ReadonlyMap<string, number>): void {
  const changed = listHostNames(args.hosts).filter((name) => {
    const requestedId = args.myIds?.[name];
    return requestedId !== undefined && installedIds.has(name) && installedIds.get(name) !== requestedId;
  });
  if (changed.length > 0) throw new Refusal([idsChangedProblem(changed, args, installedIds)]);
}

const idsChangedProblem = defineProblem(
  "installed-ids-changed",
  (names: readonly string[], { myIds }: EnsembleArgs, ids: ReadonlyMap<string, number>) => ({
    where: "myIds",
    found: names.map((name) => `${name}=${myIds?.[name]}`).join(", "),
    expected: `${names.map((name) => `${name}=${ids.get(name)}`).join(", ")}, as installed`,
    fix: "Restore the installed ids in myIds, or remove myIds: a member keeps its id for as long as it is a member.",
  }),
);
