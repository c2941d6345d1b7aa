/**
 * Updates the `tables` of the address record, for `update-address-record.ts`. `tables[host][name]` has the IP addresses that the
 * name had on that host when it was first recorded.
 */
import { listRecordedAddresses, type AddressRecord } from "./address-record";
import { isLoopback } from "./addresses";
import type { AddressTable } from "./contract";

interface HostLookups {
  readonly names: readonly string[];
  /** What each host that has answered resolves the names to now. */
  readonly views: readonly { readonly declaredAddress: string; readonly ipsByName: AddressTable }[];
  /** The names whose own machine has got a new IP address. */
  readonly renumberedNames: readonly string[];
}

/** Puts each host's current answers into its table. A name that now leads to another machine keeps its entry, and is reported as moved. */
export function updateHostTables(earlier: AddressRecord, { names, views, renumberedNames }: HostLookups) {
  const tables = { ...earlier.tables };
  const movedOnHosts: AddressRecord["moved"] = {};
  for (const name of names) {
    const recordedOnAnyHost = listRecordedAddresses(earlier, name);
    const isRenumberedName = renumberedNames.includes(name);
    for (const { declaredAddress, ipsByName } of views) {
      const recordedOnHost = earlier.tables[declaredAddress]?.[name];
      const entry = decideEntry(ipsByName[name], { recordedOnHost, recordedOnAnyHost, isRenumberedName });
      if (entry.state === "unknown") continue;
      if (entry.state === "moved") movedOnHosts[name] ??= entry.movedTo;
      tables[declaredAddress] = { ...tables[declaredAddress], [name]: entry.ips };
    }
  }
  return { tables, movedOnHosts };
}

/** What one host's table gets for one name. */
type TableEntry =
  /** The table gets no entry. */
  | { readonly state: "unknown" }
  | { readonly state: "current"; readonly ips: readonly string[] }
  /** The table keeps `ips`, although the name now leads to `movedTo`. */
  | { readonly state: "moved"; readonly ips: readonly string[]; readonly movedTo: readonly string[] };

interface NameHistory {
  /** The name's entry in this host's table, if it has one. */
  readonly recordedOnHost: readonly string[] | undefined;
  /** The name's IP addresses in all tables, without loopback. */
  readonly recordedOnAnyHost: readonly string[];
  readonly isRenumberedName: boolean;
}

/** @param currentIps undefined if the host cannot resolve the name now */
function decideEntry(
  currentIps: readonly string[] | undefined,
  { recordedOnHost, recordedOnAnyHost, isRenumberedName }: NameHistory,
): TableEntry {
  if (!currentIps) {
    // Some hosts never know a name. Only if this very host knew it before has it been deleted, which is a move to no address.
    if (recordedOnHost) return { state: "moved", ips: recordedOnHost, movedTo: [] };
    return { state: "unknown" };
  }

  const isNewName = recordedOnAnyHost.length === 0;
  // All tables count here, because this host may have no entry yet, or may have had the name as loopback.
  const isUnchanged = currentIps.every((ip) => isLoopback(ip) || recordedOnAnyHost.includes(ip));
  if (isNewName || isUnchanged || isRenumberedName) return { state: "current", ips: currentIps };

  // The name has moved. A host that was down when the name was recorded takes the old addresses from the other hosts.
  return { state: "moved", ips: recordedOnHost ?? recordedOnAnyHost, movedTo: currentIps };
}
