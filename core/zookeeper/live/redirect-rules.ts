/** The firewall rules of `redirect.ts`, for nftables and for iptables. */
import { isIPv4 } from "node:net";
import type { Host } from "../../transports/contract";
import { connectionsOf } from "../../transports/sockets";
import type { Ensemble } from "../ensemble";
import { readOwnAddresses, resolveServers } from "../named-servers";
import { FIREWALL } from "./firewall";

type FromTo = Readonly<Record<"from" | "to", Pick<Ensemble, "addresses">>>;

/** Removes the rules, if there are any. */
export async function endRedirect(host: Host): Promise<void> {
  await host.script(END);
}

/**
 * Which of these servers a program on that host does not reach, because its connections are redirected. Undefined if there
 * are no such rules.
 * @param servers `host:port` each
 */
export async function redirectedAway(
  host: Host,
  servers: readonly string[],
): Promise<readonly string[] | undefined> {
  const { stdout: rules } = await host.script(SHOW);
  if (rules.trim() === "") return undefined;
  const known = await resolveServers(host, servers);
  const isSentOn = (place: string) => {
    const [address = ""] = place.split(":");
    return ["daddr ", "-d "].some(
      (word) => rules.includes(`${word}${address} `) || rules.includes(`${word}${address}/`),
    );
  };
  return servers.filter((server) => known.get(server)?.some(isSentOn));
}

/** @returns why it was not done, or an empty string if it was */
export async function addRedirect(host: Host, move: FromTo): Promise<string> {
  const pairs = await pairsOf(host, move);
  if (pairs.length === 0) return "no IPv4 address";
  const left = new Set(pairs.map(([address, port]) => `${address}:${port}`));
  const connections = await connectionsOf(host);
  const others = connections.filter(({ peer }) => left.has(`${peer.address}:${peer.port}`)).length - 1;
  // They would stay connected after the rules are removed, and look like a consumer on the wrong ensemble.
  if (others > 0) return `${others} more connections from this host to the same servers`;
  const { stdout } = await host.script(REDIRECT, [rulesOf(pairs), ...pairs.flat()]);
  return stdout.trim().split("\n")[0] ?? "";
}

/** Address and port of a server that is left, and of the server that replaces it. */
type Pair = readonly [from: string, port: string, to: string, toPort: string];

/**
 * Resolves the addresses on that host. One server may replace several. A server on the same host is not replaced,
 * because we reach it through that host too.
 */
async function pairsOf(host: Host, { from, to }: FromTo): Promise<Pair[]> {
  const [left, joined] = [from.addresses, to.addresses];
  const known = await resolveServers(host, [...left, ...joined]);
  const own = await readOwnAddresses(host);
  const of = (server: string) =>
    (known.get(server) ?? []).flatMap((one) => {
      const [address = "", port = ""] = one.split(":");
      return isIPv4(address) ? [[address, port] as const] : [];
    });
  const places = joined.flatMap((server) => of(server).slice(0, 1));
  return left.flatMap((server, at) => {
    const place = places[at % places.length];
    const away = of(server).filter(([address]) => !own.has(address));
    return place ? away.map((one): Pair => [...one, ...place]) : [];
  });
}

/**
 * Only packets that open a connection are redirected. Later packets of an old connection would reach a server that does
 * not know it. So they are refused, after the address translation, when their real destination is known.
 */
function rulesOf(pairs: readonly Pair[]): string {
  const to = ([from, port]: Pair) => `ip daddr ${from} tcp dport ${port}`;
  return `
table ip pulumi_zookeeper {
  chain send_on {
    type nat hook output priority -100;
    ${pairs.map((pair) => `${to(pair)} tcp flags & (syn | ack) == syn dnat to ${pair[2]}:${pair[3]}`).join("\n    ")}
  }
  chain cut {
    type filter hook output priority 0;
    ${pairs.map((pair) => `${to(pair)} reject with tcp reset`).join("\n    ")}
  }
  # Kernels before 4.18 translate answers only where these chains are.
  chain input { type nat hook input priority 100; }
  chain postrouting { type nat hook postrouting priority 100; }
}`;
}

/**
 * Replaces the rules of the other direction. If a host's kernel does not track connections, we do not turn that on,
 * because the host may be busy.
 */
const TOOLS = `
${FIREWALL}
chain=PULUMI-ZOOKEEPER
tracks() { [ -e /proc/sys/net/netfilter/nf_conntrack_max ]; }
ipt() { iptables -w -t "$@"; }
end_by_nft() { ! nft list table ip pulumi_zookeeper >/dev/null 2>&1 || nft delete table ip pulumi_zookeeper; }
end_by_iptables() {
  for table in nat filter; do
    ipt $table -n -L $chain >/dev/null 2>&1 || continue
    ipt $table -D OUTPUT -j $chain; ipt $table -F $chain; ipt $table -X $chain
  done
}`;

/** $1 the rules of nftables; then, for each pair, address, port, new address, new port. Prints why it failed. */
const REDIRECT = `
${TOOLS}
rules=$1; shift
pairs=$*
redirect_by_nft() { end_by_nft && nft "$rules"; }
redirect_by_iptables() {
  end_by_iptables
  ipt nat -N $chain && ipt filter -N $chain || return 1
  # shellcheck disable=SC2086 # four words for each pair
  set -- $pairs
  while [ $# -gt 0 ]; do
    ipt nat -A $chain -p tcp -d "$1" --dport "$2" --syn -j DNAT --to-destination "$3:$4" &&
      ipt filter -A $chain -p tcp -d "$1" --dport "$2" -j REJECT --reject-with tcp-reset || return 1
    shift 4
  done
  ipt nat -I OUTPUT -j $chain && ipt filter -I OUTPUT -j $chain
}
if tracks; then say_failure redirect; else echo "its kernel does not track connections"; fi`;

const SHOW = `
${TOOLS}
show_by_nft() { nft list table ip pulumi_zookeeper 2>/dev/null; }
show_by_iptables() { ipt nat -S $chain 2>/dev/null; }
tracks && { has nft || has iptables; } || exit 0
with_either show || true`;

const END = `
${TOOLS}
tracks && { has nft || has iptables; } || exit 0
with_either end`;
