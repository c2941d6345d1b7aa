/**
 * Two rules for the hosts' firewalls, so that clients that know both ensembles reconnect without noticing much.
 *
 * Servers that follow live refuse clients. Until the cutover, a write there would be lost, and would stop the relay.
 *
 * A server cannot open its client port later without a restart, in any version. So it listens from the beginning, and
 * the host's firewall refuses all connections to it, also those from the host itself. Only ours get in, at
 * {@link RESERVED_ADDRESS}. The ports between the servers stay open. Clients are refused at once, so one that knows both
 * ensembles tries its next address.
 *
 * Clients of the stopped servers get no answer until the other servers let them in. Otherwise every address would
 * refuse them, and they would pause before the next try (`zookeeper_interest` of the C library).
 *
 * The rule is separate from the host's own rules, and is gone after a reboot.
 */
import { defineProblem, ifReachable, Refusal, type Problem } from "../../engine/errors";
import type { Observation } from "../../engine/step";
import type { Endpoint, Host } from "../../host/contract";
import { look } from "../../host/look";
import { RESERVED_ADDRESS } from "../protocol/srvr";
import type { Server } from "./ensemble";
import { FIREWALL } from "../../host/firewall";
import { allPortsOf } from "../config/client-ports";

export interface PortRule {
  readonly port: number;
  /** The server's other client ports. They are closed and opened together with the first. @default none */
  readonly others?: readonly number[];
  /**
   * Whether clients get no answer at all, not even that their connection has ended. @default false: they are refused
   */
  readonly silent?: boolean;
  /** Whether a NAT rule may send the port on to a container. Those clients are refused, too. @default false */
  readonly published?: boolean;
}

/** The rule for that server's client ports. Asks no host. */
export function ruleOf({ ensemble }: Server, silent?: boolean): PortRule {
  return {
    port: ensemble.clientPort,
    others: allPortsOf(ensemble).slice(1),
    silent,
    published: ensemble.inContainers,
  };
}

/** Following may last for weeks. A host that has rebooted since has lost its rule. */
export async function closeAgain(server: Server): Promise<void> {
  if (!(await isPortClosed(server.endpoint))) await close(server.host, ruleOf(server));
}

/** @throws Refusal if the host has no firewall that works */
export async function close(host: Host, rule: PortRule): Promise<void> {
  const { stdout } = await host.script(CLOSE, argsOf(rule));
  if (stdout.trim() !== "") throw new Refusal([withoutFirewall(host.name, stdout.trim())]);
}

export function observationOf(isClosed: boolean, wanted: boolean): Observation<never> {
  return { done: isClosed === wanted, found: isClosed ? "refuses clients" : "open to clients" };
}

/** For a preview: refuses hosts that have no firewall tool, or whose firewall does not work. */
export async function checkFirewalls(servers: readonly Server[]): Promise<Problem[]> {
  const looked = await Promise.all(
    servers.map(async (server) => {
      const args = argsOf({ ...ruleOf(server), port: 0 });
      const [why] = (await ifReachable(look(server.host, TRY, { args })))?.("failed") ?? [];
      return why === undefined ? [] : [withoutFirewall(server.name, why)];
    }),
  );
  return looked.flat();
}

const withoutFirewall = defineProblem("live-without-firewall", (where: string, why: string) => ({
  where,
  found: why,
  expected: "for strategy live, a firewall that keeps clients out of this server until the cutover",
  fix: "Install nftables or iptables there, or use strategy snapshot.",
}));

export async function letIn(host: Host, rule: PortRule): Promise<void> {
  await host.script(OPEN, argsOf(rule));
}

/**
 * Some clients have not noticed that their connection has ended. We tell them at once, if the kernel supports it.
 * Otherwise they are told at the kernel's next retry.
 * @param state of the connections to end, as `ss` names it
 */
export async function endConnections(server: Server, state: "fin-wait-1" | "connected"): Promise<void> {
  await server.host.script(END, [...argsOf(ruleOf(server)), state]);
}

function argsOf({ port, others = [], silent, published }: PortRule): string[] {
  return [String(port), silent ? "silent" : "", published ? "published" : "", others.join(" ")];
}

export async function isPortClosed({ host, port }: Endpoint<Host>): Promise<boolean> {
  const { stdout } = await host.script(
    `${TOOLS}\nif closed_by_nft || closed_by_iptables; then echo closed; fi`,
    argsOf({ port }),
  );
  return stdout.trim() === "closed";
}

/**
 * $1 port $2 `silent` $3 `published`, or nothing, $4 more ports. With nftables, we use a table of our own, which no other tool touches.
 * Older systems only have iptables. That will not do for a container, whose engine puts its own rules before ours.
 *
 * -w waits while others change rules.
 */
const TOOLS = `
${FIREWALL}
port=$1 silent=$2 published=$3 ports="$1 $4" table=pulumi_zookeeper_$1
rule() {
  tool=$1 do=$2 chain=$3; shift 3
  "$tool" -w "$do" "$chain" -p tcp "$@" -m comment --comment pulumi-zookeeper
}
refuse() {
  if [ "$1" = iptables ]; then rule "$1" "$2" INPUT ! -d ${RESERVED_ADDRESS} --dport "$port" -j REJECT --reject-with tcp-reset
  else rule "$1" "$2" INPUT --dport "$port" -j REJECT --reject-with tcp-reset
  fi
}
ignore() { rule "$1" "$2" INPUT ! -i lo --dport "$port" -j DROP; }
mute() { rule "$1" "$2" OUTPUT ! -o lo --sport "$port" -j DROP; }
closed_by_nft() { has nft && nft list table inet "$table" >/dev/null 2>&1; }
closed_by_iptables() { has iptables && { refuse iptables -C || mute iptables -C; } 2>/dev/null; }
has_ipv6() { grep -qs . /proc/net/if_inet6; }
# If our table already exists, it is replaced in one transaction. The arguments are options of nft.
close_by_nft() {
  all=$(for one in $ports; do printf '%s, ' "$one"; done) all="{ \${all%, } }"
  input="ip daddr ${RESERVED_ADDRESS} accept; tcp dport $all reject with tcp reset" output='' forward=''
  if [ -n "$published" ] && [ -z "$silent" ]; then
    output="ct status dnat tcp dport $all reject with tcp reset"
    forward="chain forward { type filter hook forward priority -10; $output; }"
  fi
  [ -z "$silent" ] || input="iifname != lo tcp dport $all drop" output="oifname != lo tcp sport $all drop"
  nft "$@" "
    table inet $table
    delete table inet $table
    table inet $table {
      chain input {
        type filter hook input priority -10;
        $input
      }
      chain output {
        type filter hook output priority -10;
        $output
      }
      $forward
    }"
}
iptables_will_do() { [ -z "$published" ] || { echo "no nft, which a server in a container needs"; return 1; }; }`;

/**
 * Prints why no rule could be made: the kernel may not support it, or a container may lack the permission. nftables
 * checks both rules without making them, from 0.8 on.
 */
const TRY = `
${TOOLS}
try_by_nft() {
  nft list tables >/dev/null || return 1
  nft --help | grep -q -e --check || return 0
  for silent in "" silent; do close_by_nft --check || return 1; done
}
try_by_iptables() { iptables_will_do && iptables -w -S INPUT >/dev/null && { ! has_ipv6 || ip6tables -w -S INPUT; }; }
say_failure try | tr '\\n' ' ' | awk '{ print "failed=" $0 }'`;

/** Prints why the port could not be closed. */
const CLOSE = `
${TOOLS}
close_by_iptables() { iptables_will_do && add_rules iptables && { ! has_ipv6 || add_rules ip6tables; }; }
add_rules() {
  # The first port tells whether they are closed, so it comes last.
  for port in \${ports#* } \${ports%% *}; do
    for one in $([ -z "$silent" ] && echo refuse || echo ignore mute); do
      "$one" "$1" -C 2>/dev/null || "$one" "$1" -I || return 1
    done
  done
}
say_failure close`;

const OPEN = `
${TOOLS}
! { has nft && nft delete table inet "$table" 2>/dev/null; } || exit 0
for port in \${ports#* } \${ports%% *}; do
  for tool in iptables ip6tables; do
    for one in refuse ignore mute; do
      while has $tool && $one $tool -C 2>/dev/null; do $one $tool -D; done
    done
  done
done`;

/** $5 the state. */
const END = `
${TOOLS}
for port in $ports; do ! has ss || ss -K state "$5" sport = ":$port" >/dev/null 2>&1 || true; done`;
