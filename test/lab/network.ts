/**
 * The lab's network: one bridge, and for each host a network namespace with a link to it.
 *
 * A namespace outlives its host's processes, so that a power cut can take the link down first. Otherwise the kernel
 * would close every connection properly, which a machine without power does not do. Each host keeps its MAC address, so
 * that nobody has to wait for an outdated neighbour cache when the host comes back.
 */
import { writeFileSync } from "node:fs";
import { BRIDGE, BRIDGE_ADDRESS, NAME_PREFIX, NETWORK_PREFIX, type HostSpec } from "./layout";
import { capture, must } from "./shell";

export const namespaceOf = (host: string) => `${NAME_PREFIX}${host}`;
const linkOf = namespaceOf;

export async function createNetwork(hosts: readonly HostSpec[]): Promise<void> {
  await ip(
    hosts.map((host) => `netns add ${namespaceOf(host.name)}`),
    [...WITH_SMALL_SOCKET_TABLES, "ip"],
  );
  await ip([
    `link add ${BRIDGE} type bridge forward_delay 0`,
    `addr add ${BRIDGE_ADDRESS}/${NETWORK_PREFIX} dev ${BRIDGE}`,
    `link set ${BRIDGE} up`,
    ...hosts.flatMap((host) => [
      `link add ${linkOf(host.name)} type veth peer name eth0 address ${macOf(host)} netns ${namespaceOf(host.name)}`,
      `link set ${linkOf(host.name)} master ${BRIDGE} up`,
    ]),
  ]);
  for (const link of [BRIDGE, ...hosts.map(({ name }) => linkOf(name))]) switchOffIPv6(link);
  await Promise.all(
    hosts.map((host) =>
      ip(
        [
          "link set lo up",
          `addr add ${host.address}/${NETWORK_PREFIX} dev eth0`,
          "link set eth0 up",
          `route add default via ${BRIDGE_ADDRESS}`,
        ],
        ["ip", "-n", namespaceOf(host.name)],
      ),
    ),
  );
}

/** Unplugs a host. Packets are lost in both directions, and neither side gets an error. */
export const unplug = (host: string) => ip([`link set ${linkOf(host)} down`]);
export const plug = (host: string) => ip([`link set ${linkOf(host)} up`]);

/** Removes everything with the lab's names, even if a process that crashed has created it. */
export async function removeNetwork(): Promise<void> {
  for (const name of await namespaces()) await must(["ip", "netns", "del", name]);
  const links = (await must(["ip", "-o", "link", "show"])).matchAll(/^\d+: ([^:@]+)/gm);
  for (const [, name = ""] of links) {
    // A deleted namespace may remove its link at any moment, so this command may fail.
    if (name === BRIDGE || name.startsWith(NAME_PREFIX)) await capture(["ip", "link", "del", name]);
  }
}

/** Namespaces with the lab's prefix. */
export async function namespaces(): Promise<string[]> {
  const listed = await must(["ip", "netns", "list"]);
  return listed
    .split("\n")
    .map((line) => line.split(" ")[0] ?? "")
    .filter((name) => name.startsWith(NAME_PREFIX));
}

/** Processes that live in a namespace of the lab, by their ids on this machine. */
export async function processesIn(namespace: string): Promise<number[]> {
  return (await must(["ip", "netns", "pids", namespace])).split("\n").filter(Boolean).map(Number);
}

/**
 * All namespaces share one table of connections, which has a quarter of a million rows on a large machine. If you ask
 * for the connections of one namespace (`ss`, /proc/net/tcp), the kernel walks the whole table. Since Linux 6.1, a new
 * namespace gets its own table if the namespace that creates it says so (`tcp_child_ehash_entries`, ip-sysctl). We set
 * this in a temporary namespace that ends with the command, so the machine's own setting never changes.
 */
const WITH_SMALL_SOCKET_TABLES = [
  ...["unshare", "--net", "sh", "-c"],
  `rows=/proc/sys/net/ipv4/tcp_child_ehash_entries
[ ! -e "$rows" ] || echo 1024 > "$rows"
exec "$@"`,
  "sh",
];

/** ZooKeeper's C client lists all addresses of this machine for each request. So our links have no needless ones. */
function switchOffIPv6(link: string): void {
  try {
    writeFileSync(`/proc/sys/net/ipv6/conf/${link}/disable_ipv6`, "1");
  } catch {
    // The kernel has no IPv6, or /proc/sys is read-only. The lab works all the same.
  }
}

function macOf(host: HostSpec): string {
  const last = Number(host.address.split(".")[3]);
  return `02:77:00:00:00:${last.toString(16).padStart(2, "0")}`;
}

/** @param program `ip`, with the command that runs it if there is one */
async function ip(lines: readonly string[], program: readonly string[] = ["ip"]): Promise<void> {
  await must([...program, "-batch", "-"], `${lines.join("\n")}\n`);
}
