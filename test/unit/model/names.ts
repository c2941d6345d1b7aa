/** A fake of the DNS, which has a name for each old host, of the addresses that move, and of the hosts' SSH keys. */
import { createHash } from "node:crypto";
import { getMembers, type Cluster, type Machine, type ServerMachine } from "./cluster";

/** The name that leads to an old host, until the operator changes its record. */
export function getDnsName({ name }: ServerMachine): string {
  return `${name.replace("-old", "")}.example.com`;
}

/**
 * @param on the machine that asks, whose /etc/hosts comes first. Absent for the operator's
 * @returns anything but such a name as it is
 */
export function resolveName(cluster: Cluster, name: string, on?: Machine): string {
  if (!name.endsWith(".example.com")) return name;
  const [old, fresh] = [getMembers(cluster, "source"), getMembers(cluster, "target")];
  const index = old.findIndex((server) => getDnsName(server) === name);
  const hasMoved = cluster.names === "moved" && !on?.hasPinnedNames;
  return (hasMoved ? fresh[index % fresh.length] : old[index])!.address;
}

/** The address that an old host keeps when its first one moves. */
export function getFixedAddress({ address }: Machine): string {
  return address.replace("10.0.0.", "10.0.9.");
}

export function listOwnAddresses(cluster: Cluster, machine: Machine): string[] {
  if (!cluster.addresses) return [machine.address];
  const [old, fresh] = [getMembers(cluster, "source"), getMembers(cluster, "target")];
  const moved = cluster.addresses === "moved" ? old : [];
  if (old.some((server) => server === machine))
    return moved.length > 0 ? [getFixedAddress(machine)] : [machine.address, getFixedAddress(machine)];
  const taken = moved.filter((_, index) => fresh[index % Math.min(fresh.length, 3)] === machine);
  return [machine, ...taken].map(({ address }) => address);
}

export function getHostKey({ name }: Machine): string {
  const blob = Buffer.concat([
    Buffer.from("\0\0\0\x0bssh-ed25519\0\0\0\x20"),
    createHash("sha256").update(name).digest(),
  ]);
  return `ssh-ed25519 ${blob.toString("base64")}`;
}
