/**
 * Reads whom a systemd unit admits. Such a filter belongs to the unit's cgroup, so it is not among the firewall's rules, and does
 * not apply to any other process.
 *
 * @see IPAddressDeny in systemd.resource-control(5)
 */
import { subtract, toAddresses, type Ranges } from "./addresses/ranges";
import type { Host } from "./contract";

export interface UnitAddressFilter {
  /** The unit, or the nearest slice above it, that has `IPAddressDeny`. */
  readonly unit: string;
  readonly denied: Ranges;
}

/** @returns undefined if nothing is denied */
export async function readUnitAddressFilter(
  host: Host,
  unit: string,
): Promise<UnitAddressFilter | undefined> {
  const lists = await readLists(host, unit);
  const denying = lists.find(({ deny }) => deny.length > 0);
  if (!denying) return undefined;
  const allowed = toAddresses(lists.flatMap(({ allow }) => allow));
  return { unit: denying.unit, denied: subtract(toAddresses(lists.flatMap(({ deny }) => deny)), allowed) };
}

/** A unit's lists are combined with those of the slices above it, which `systemctl show` does not include. */
async function readLists(
  host: Host,
  unit: string,
): Promise<{ unit: string; allow: string[]; deny: string[] }[]> {
  // Before systemd 235, the lists do not exist, and are not printed.
  const properties = "--property=IPAddressAllow,IPAddressDeny,Slice";
  const { stdout } = await host.run(["systemctl", "show", properties, "--", unit], { onlyReads: true });
  const readWords = (property: string) =>
    stdout
      .split("\n")
      .filter((line) => line.startsWith(`${property}=`))
      .flatMap((line) => line.slice(property.length + 1).split(" "))
      .filter(Boolean);
  const [slice = unit] = readWords("Slice");
  const above = slice === unit ? [] : await readLists(host, slice);
  return [{ unit, allow: readWords("IPAddressAllow"), deny: readWords("IPAddressDeny") }, ...above];
}
