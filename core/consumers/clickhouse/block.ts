/**
 * Rules in a host's firewall that keep ClickHouse from an ensemble. The server goes on answering SELECTs, and its inserts
 * wait as if that ensemble were stopped.
 *
 * The rules apply only to the user that ClickHouse runs as, so other programs on the host still reach the ensemble. They
 * are gone after a reboot.
 */
import { createHash } from "node:crypto";
import { isIP } from "node:net";
import { basename } from "node:path";
import { MigrationError } from "../../engine/errors";
import type { ActiveSide } from "../../engine/operation";
import type { Endpoint, Host } from "../../host/contract";
import { listenersOn, listeningUids } from "../../host/sockets";
import { FIREWALL } from "../../host/firewall";
import { splitServer } from "../../host/addresses";
import { aliasesOn, LOOPBACK } from "../connected";

/** The rules for one consumer and one ensemble. */
export interface Block {
  readonly host: Host;
  readonly migration: string;
  readonly consumer: string;
  readonly side: ActiveSide;
}

/** The user that ClickHouse runs as, or why the firewall cannot keep it from an ensemble. */
export type Blockable = { readonly uid: number } | { readonly whyNot: string };

export async function observeBlockable(server: Endpoint<Host>): Promise<Blockable> {
  try {
    const [[uid = 0, ...others], listeners, { stdout }] = await Promise.all([
      listeningUids(server),
      listenersOn(server),
      server.host.script(TRY, [nameOf({ migration: "", consumer: "", side: "source" })]),
    ]);
    const isClickHouse = listeners.every(({ args: [program = ""] }) => /^clickhouse/.test(basename(program)));
    // Packets from a container's own network do not pass these rules.
    if (listeners.length === 0 || !isClickHouse)
      return { whyNot: `ClickHouse itself does not listen on port ${server.port}` };
    if (uid === 0 || others.length > 0) return { whyNot: "ClickHouse has no user of its own" };
    const [failure = ""] = stdout.trim().split("\n");
    return failure === "" ? { uid } : { whyNot: `the firewall cannot be used: ${failure}` };
  } catch (error) {
    if (error instanceof MigrationError) return { whyNot: error.text };
    throw error;
  }
}

/** @param servers `host:port` each */
export async function addBlock(block: Block, uid: number, servers: readonly string[]): Promise<void> {
  const { host } = block;
  const aliases = new Set(servers.flatMap(await aliasesOn(host, servers)));
  const ends = [...aliases].map(splitServer).flatMap(([address, port]) => {
    if (address === LOOPBACK) return ["127.0.0.0/8", port, "::1", port];
    return isIP(address) === 0 ? [] : [address, port];
  });
  const { stdout } = await host.script(ADD, [nameOf(block), String(uid), ...ends]);
  if (stdout.trim() !== "")
    throw new MigrationError(
      "clickhouse-firewall-refused",
      `the firewall refused the rules: ${stdout.trim()}`,
    );
}

export async function isBlocked(block: Block): Promise<boolean> {
  return (await block.host.script(SHOW, [nameOf(block)])).stdout.trim() === "blocked";
}

/** Does nothing if there are no rules. */
export async function removeBlock(block: Block): Promise<void> {
  await block.host.script(REMOVE, [nameOf(block)]);
}

/** A chain of iptables has at most 28 characters. */
function nameOf({ migration, consumer, side }: Omit<Block, "host">): string {
  const hash = createHash("sha256").update(`${migration} ${consumer} ${side}`).digest("hex");
  return `pulumi_zookeeper_b${hash.slice(0, 8)}`;
}

/** $1 the name of the table or chain. With iptables, the jump to the chain is made last, and removed first. */
const TOOLS = `
${FIREWALL}
name=$1; shift
has_ipv6() { has ip6tables && grep -qs . /proc/net/if_inet6; }
by_nft() { has nft && nft list table inet "$name" >/dev/null 2>&1; }
by_iptables() { has iptables && iptables -w -C OUTPUT -j "$name" 2>/dev/null; }
table() {
  uid=$1; shift
  echo "table inet $name"
  echo "delete table inet $name"
  echo "table inet $name { chain output { type filter hook output priority -10"
  while [ $# -gt 0 ]; do
    case $1 in *:*) family=ip6 ;; *) family=ip ;; esac
    echo "meta skuid $uid $family daddr $1 tcp dport $2 reject with tcp reset"
    shift 2
  done
  echo "}; }"
}`;

/** Prints why no rules could be made. nftables checks them without making them. */
const TRY = `
${TOOLS}
try_by_nft() { nft --check "$(table 1 192.0.2.1 2181)"; }
try_by_iptables() { iptables -w -S OUTPUT >/dev/null && iptables -m owner -h >/dev/null; }
say_failure try`;

/** $2 the user; then each address and port. Prints why it failed. */
const ADD = `
${TOOLS}
uid=$1; shift
ends=$*
# shellcheck disable=SC2086 # two words for each server
add_by_nft() { nft "$(table "$uid" $ends)"; }
add_by_iptables() {
  tools="$(! has_ipv6 || echo ip6tables) iptables"
  for tool in $tools; do $tool -w -N "$name" 2>/dev/null || true; done
  # shellcheck disable=SC2086 # two words for each server
  set -- $ends
  while [ $# -gt 0 ]; do
    case $1 in *:*) tool=ip6tables ;; *) tool=iptables ;; esac
    if [ "$1" = ::1 ] && ! has_ipv6; then shift 2; continue; fi
    $tool -w -A "$name" -p tcp -d "$1" --dport "$2" -m owner --uid-owner "$uid" -j REJECT --reject-with tcp-reset || return 1
    shift 2
  done
  for tool in $tools; do
    $tool -w -C OUTPUT -j "$name" 2>/dev/null || $tool -w -I OUTPUT -j "$name" || return 1
  done
}
say_failure add`;

const SHOW = `
${TOOLS}
if by_nft || by_iptables; then echo blocked; fi`;

const REMOVE = `
${TOOLS}
set -e
! by_nft || nft delete table inet "$name"
for tool in ip6tables iptables; do
  $tool -w -n -L "$name" >/dev/null 2>&1 || continue
  while $tool -w -C OUTPUT -j "$name" 2>/dev/null; do $tool -w -D OUTPUT -j "$name"; done
  $tool -w -F "$name"
  $tool -w -X "$name"
done`;
