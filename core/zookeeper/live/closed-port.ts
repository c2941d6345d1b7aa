/**
 * Two rules for the hosts' firewalls, so that clients that know both ensembles go over without noticing much.
 *
 * Servers that follow live refuse clients. Until the switch, a write there would be lost, and would stop the relay.
 *
 * A server cannot open its client port later without a restart, in any version. So it listens from the beginning, and
 * the host's firewall refuses connections from other hosts. Connections from the host itself, such as ours, are
 * accepted, and the ports between the servers stay open. Clients are refused at once, so one that knows both ensembles
 * tries its next address.
 *
 * Clients of the stopped servers get no answer until the other servers let them in. Otherwise every address would
 * refuse them, and they would pause before the next try (`zookeeper_interest` of the C library).
 *
 * The rule is separate from the host's own rules, and is gone after a reboot.
 */
import { ifReachable, Refusal, UserError, type Complaint } from "../../engine/errors";
import type { Finding, Step } from "../../engine/step";
import { defineStep, onceDone } from "../../step-kind";
import type { Endpoint, HostAccess } from "../../transports/contract";
import { isListening } from "../../transports/sockets";
import type { Server, Side } from "../side";
import type { MoveDesired } from "../snapshot/move";
import { FIREWALL } from "./firewall";

interface Args {
  readonly port: number;
  /**
   * Whether clients get no answer at all, not even that their connection has ended. @default false: they are refused
   */
  readonly silent?: boolean;
}

export function closePortStep({ clientPort: port }: Side, server: Server): Step {
  return closePort.step({
    id: `close ${server.name}`,
    host: server.name,
    args: { port },
    says: `refuse clients on port ${port} until the switch (firewall)`,
    undo: "let clients in",
  });
}

export function holdClientsStep({ clientPort: port }: Side, server: Server): Step {
  return closePort.step({
    id: `hold ${server.name}`,
    host: server.name,
    args: { port, silent: true },
    says: `let clients on port ${port} wait (firewall)`,
    undo: "let them go on",
  });
}

/** Clients may connect again. Since no server runs there, they are refused at once and try the next address. */
export function releaseClientsStep({ clientPort: port }: Side, server: Server): Step {
  return openPort.step({
    id: `release ${server.name}`,
    host: server.name,
    args: { port, silent: true },
    says: "let waiting clients go over",
  });
}

/**
 * Ends the connections of the clients that wait. This comes after {@link releaseClientsStep} on every host. Otherwise a
 * client could try a host that still gives no answer, and its kernel tries again only after a second.
 */
export function tellClientsStep({ clientPort: port }: Side, server: Server): Step {
  return tellClients.step({
    id: `tell clients of ${server.name}`,
    host: server.name,
    args: { port },
    says: "tell waiting clients that it is stopped",
  });
}

/**
 * From then on, clients that go over by themselves write there. So the source's own files no longer have everything.
 */
export function openPortStep({ destination, consumersAt }: MoveDesired, server: Server): Step {
  const { clientPort: port } = destination;
  return openPort.step({
    id: `open ${server.name}`,
    host: server.name,
    args: { port },
    says: `let clients in on port ${port}`,
    pointOfNoReturn: consumersAt ? true : undefined,
  });
}

export const closePort = defineStep<Args>({
  kind: "zk.closePort",
  look: async ({ host, args }) => found(await isPortClosed({ host, port: args.port }), true),
  apply: ({ host, args }) => close(host, args),
  async undo({ host, args }) {
    // The server that followed was stopped before. If that failed, clients that know both ensembles would write there.
    if (!args.silent && (await isListening({ host, port: args.port })))
      throw new UserError(`${host.name}: ZooKeeper still runs there, so no client is let in. Stop it.`);
    await letIn(host, args);
    if (args.silent) await endConnections({ host, port: args.port }, "fin-wait-1");
  },
});

export const openPort = defineStep<Args>({
  kind: "zk.openPort",
  async look({ host, args }) {
    const isClosed = await ifReachable(isPortClosed({ host, port: args.port }));
    // The other servers serve without this host, and the rule is gone after the host has rebooted.
    return isClosed === undefined ? { done: true, found: "out of reach" } : found(isClosed, false);
  },
  apply: ({ host, args }) => letIn(host, args),
});

export const tellClients = defineStep<Pick<Args, "port">>({
  kind: "zk.tellClients",
  look: onceDone("told", "not told yet"),
  async apply({ host, args }) {
    // The server was killed. Its connections may still be there while the kernel frees its memory.
    await ifReachable(endConnections({ host, port: args.port }, "connected"));
  },
});

/** Following may last for weeks. A host that has rebooted since has lost its rule. */
export async function closeAgain({ host, port }: Endpoint<HostAccess>): Promise<void> {
  if (!(await isPortClosed({ host, port }))) await close(host, { port });
}

/** @throws Refusal if the host has no firewall that works */
async function close(host: HostAccess, args: Args): Promise<void> {
  const { stdout } = await host.script(CLOSE, argsOf(args));
  if (stdout.trim() !== "") throw new Refusal([withoutFirewall(host.name, stdout.trim())]);
}

function found(isClosed: boolean, wanted: boolean): Finding<never> {
  return { done: isClosed === wanted, found: isClosed ? "refuses clients" : "open to clients" };
}

/** For a preview: complains about hosts that have no firewall tool, or whose firewall does not work. */
export async function complainFirewalls(hosts: readonly HostAccess[]): Promise<Complaint[]> {
  const looked = await Promise.all(
    hosts.map(async (host) => {
      const why = (await ifReachable(host.script(TRY, argsOf({ port: 0 }))))?.stdout.trim() ?? "";
      return why === "" ? [] : [withoutFirewall(host.name, why)];
    }),
  );
  return looked.flat();
}

function withoutFirewall(where: string, why: string): Complaint {
  return {
    where,
    found: why,
    expected: "for strategy live, a firewall that keeps clients out of this server until the switch",
    next: "Install nftables or iptables there, or use strategy snapshot.",
  };
}

async function letIn(host: HostAccess, args: Args): Promise<void> {
  await host.script(OPEN, argsOf(args));
}

/**
 * Some clients have not noticed that their connection has ended. We tell them at once, if the kernel supports it.
 * Otherwise they are told at the kernel's next retry.
 * @param state of the connections to end, as `ss` names it
 */
async function endConnections(
  { host, port }: Endpoint<HostAccess>,
  state: "fin-wait-1" | "connected",
): Promise<void> {
  await host.script(`${TOOLS}\n! has ss || ss -K state "$2" sport = ":$port" >/dev/null 2>&1 || true`, [
    String(port),
    state,
  ]);
}

function argsOf({ port, silent }: Args): string[] {
  return [String(port), silent ? "silent" : ""];
}

async function isPortClosed({ host, port }: Endpoint<HostAccess>): Promise<boolean> {
  const { stdout } = await host.script(
    `${TOOLS}\nif closed_by_nft || closed_by_iptables; then echo closed; fi`,
    argsOf({ port }),
  );
  return stdout.trim() === "closed";
}

/**
 * $1 port $2 `silent`, or nothing. With nftables, we use a table of our own, which no other tool touches. Older systems
 * only have iptables.
 *
 * -w waits while others change rules.
 */
const TOOLS = `
${FIREWALL}
port=$1 silent=$2 table=pulumi_zookeeper_$1
rule() {
  tool=$1 do=$2 chain=$3; shift 3
  "$tool" -w "$do" "$chain" -p tcp "$@" -m comment --comment pulumi-zookeeper
}
refuse() { rule "$1" "$2" INPUT ! -i lo --dport "$port" -j REJECT --reject-with tcp-reset; }
ignore() { rule "$1" "$2" INPUT ! -i lo --dport "$port" -j DROP; }
mute() { rule "$1" "$2" OUTPUT ! -o lo --sport "$port" -j DROP; }
closed_by_nft() { has nft && nft list table inet "$table" >/dev/null 2>&1; }
closed_by_iptables() { has iptables && { refuse iptables -C || mute iptables -C; } 2>/dev/null; }`;

/** Prints why no rule could be made: the kernel may not support it, or a container may lack the permission. */
const TRY = `
${TOOLS}
list_by_nft() { nft list tables; }
list_by_iptables() { iptables -w -S INPUT; }
say_failure list`;

/** Prints why the port could not be closed. If our nftables table already exists, it is replaced in one transaction. */
const CLOSE = `
${TOOLS}
close_by_nft() {
  input="reject with tcp reset" output=
  [ -z "$silent" ] || input=drop output="oifname != lo tcp sport $port drop"
  nft "
    table inet $table
    delete table inet $table
    table inet $table {
      chain input {
        type filter hook input priority -10;
        iifname != lo tcp dport $port $input
      }
      chain output {
        type filter hook output priority -10;
        $output
      }
    }"
}
close_by_iptables() {
  add_rules iptables || return 1
  # A host without IPv6 has no such rules.
  ! has ip6tables || add_rules ip6tables || true
}
add_rules() {
  for one in $([ -z "$silent" ] && echo refuse || echo ignore mute); do
    "$one" "$1" -C 2>/dev/null || "$one" "$1" -I || return 1
  done
}
say_failure close`;

const OPEN = `
${TOOLS}
! closed_by_nft || nft delete table inet "$table"
for tool in iptables ip6tables; do
  for one in refuse ignore mute; do
    while has $tool && $one $tool -C 2>/dev/null; do $one $tool -D; done
  done
done`;
