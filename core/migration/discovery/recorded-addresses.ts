/**
 * Copes with DNS names that are moved to other machines. After a migration, operators often point the old names at the
 * new hosts, and a rollback must still find the old hosts. The *address record* (`host/address-record.ts`) therefore
 * says where each name led before the move. `moved-ip-addresses.ts` deals with IP addresses that are moved.
 *
 * The record is saved with the migration's other discovered values (`saved-values.ts`). A managed target's own
 * resource, `ZooKeeperEnsemble`, needs the record too, but does not know the id under which those values are saved. So
 * a *copy* of the record is saved under an id that follows from the target alone, and is kept until the migration is
 * finalized.
 */
import { isIP } from "node:net";
import { addressRecordSchema, EMPTY_ADDRESS_RECORD, type AddressRecord } from "../../host/address-record";
import type { Connections, Host, Hosts } from "../../host/contract";
import type { TakenAddress } from "../../host/taken-addresses";
import { updateAddressRecord } from "../../host/update-address-record";
import { readDiscovered, removeDiscovered, writeDiscovered } from "../../journal/discovered";
import { getEnsembleId, type EnsembleArgs, type WrittenEnsemble } from "../../zookeeper/config/args";
import { getLostMembers, type EitherEnsemble, type WrittenMigration } from "../inputs/args";
import type { Discovery } from "../session/process-state";
import { withRuntime } from "../session/runtime";
import { shortenConnectTimeouts } from "../session/short-timeouts";
import { NO_MIGRATION_ID, selectHosts } from "./ensemble-hosts";

/** What is known about the addresses once a move has saved its values. */
interface KnownAddresses {
  readonly savedRecord?: AddressRecord;
  /** The IP addresses that have moved to another host since. */
  readonly takenAddresses?: readonly TakenAddress[];
}

/**
 * Returns the migration's current address record, which covers both ensembles.
 * @returns undefined if all hosts are declared by IP address, and none of these addresses has moved
 */
export async function observeAddressRecord(
  written: WrittenMigration,
  { peerNames = [] }: Discovery["source"],
  { savedRecord, takenAddresses = [] }: KnownAddresses = {},
): Promise<AddressRecord | undefined> {
  // `peerNames` are the names in the `server.N` lines of the source's zoo.cfg.
  const otherNames = [...peerNames, ...Object.values(getLostMembers(written))];
  const record = await resolveNames([written.source.hosts, written.target.hosts], otherNames, savedRecord);
  if (takenAddresses.length === 0) return record;
  return { ...EMPTY_ADDRESS_RECORD, ...record, taken: takenAddresses };
}

/** Saves the copy on the hosts of both ensembles. A target that is declared by IP addresses needs none. */
export async function saveRecordCopy(
  runtime: Connections,
  source: EitherEnsemble,
  target: EnsembleArgs,
): Promise<void> {
  const { addressRecord } = target;
  if (!addressRecord || !hasNames(target.hosts)) return;
  await writeDiscovered(selectHostsOfBoth(runtime, source, target), getRecordCopyId(target), addressRecord);
}

export async function deleteRecordCopy(
  runtime: Connections,
  source: EitherEnsemble,
  target: EnsembleArgs,
): Promise<void> {
  if (!hasNames(target.hosts)) return;
  await removeDiscovered(selectHostsOfBoth(runtime, source, target), getRecordCopyId(target));
}

/**
 * Reads a managed ensemble's copy of the record, and brings it up to date. The source's hosts, which the ensemble knows
 * as `inheritFrom`, are asked too, because the ensemble's own names may all lead elsewhere.
 * @returns undefined unless the ensemble has DNS names, and is the target of a migration that has begun to move
 */
export async function readRecordCopy(ensemble: WrittenEnsemble): Promise<AddressRecord | undefined> {
  const { hosts, inheritFrom } = ensemble;
  if (!hasNames(hosts)) return undefined;
  const sides = inheritFrom ? [hosts, inheritFrom.hosts] : [hosts];
  const options = { migration: NO_MIGRATION_ID, hosts: sides.map(shortenConnectTimeouts) };
  const copy = await withRuntime(options, (runtime) => {
    const hostsBySide = sides.map((side) => selectHosts(runtime, side));
    return readDiscovered(hostsBySide, getRecordCopyId(ensemble), {
      schema: addressRecordSchema,
      ifRemoved:
        "The hosts are then dialled wherever their DNS names lead now, so first restore any name that you have moved.",
    });
  });
  if (!copy) return undefined;
  return resolveNames([hosts], [], copy);
}

/**
 * Resolves the names on each host. Names that `earlier` lacks are added to it, and those that lead elsewhere now are
 * listed in the result's `moved`. Does not wait long for hosts that are down.
 * @param otherNames names to resolve besides those of the hosts
 * @returns undefined, without contacting a host, if there are only IP addresses
 */
async function resolveNames(
  ensembles: readonly Hosts[],
  otherNames: readonly string[],
  earlier: AddressRecord | undefined,
): Promise<AddressRecord | undefined> {
  if (!ensembles.some(hasNames) && !otherNames.some(isName)) return undefined;
  const options = {
    migration: NO_MIGRATION_ID,
    hosts: ensembles.map(shortenConnectTimeouts),
    addressRecord: earlier,
  };
  return withRuntime(options, (runtime) => {
    const servers = ensembles
      .flatMap((hosts) => Object.entries(hosts))
      .map(([name, { connection }]) => ({ host: runtime.host(name), connection }));
    return updateAddressRecord({ servers, others: otherNames }, earlier);
  });
}

function getRecordCopyId(ensemble: Pick<WrittenEnsemble, "clientPort" | "dataDir">): string {
  return `addresses-of-${getEnsembleId(ensemble)}`;
}

/** Whether any host is declared by a DNS name instead of an IP address. */
function hasNames(hosts: Hosts): boolean {
  return Object.values(hosts).some(
    ({ connection, address = connection.host }) => isName(connection.host) || isName(address),
  );
}

function isName(address: string): boolean {
  return isIP(address) === 0;
}

function selectHostsOfBoth(runtime: Connections, source: EitherEnsemble, target: EnsembleArgs): Host[] {
  return [...selectHosts(runtime, source.hosts), ...selectHosts(runtime, target.hosts)];
}
