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
import {
  applyRules,
  hasRules,
  probeRules,
  removeRules,
  resetConnections,
  type Variants,
} from "../../host/firewall";
import type { Rule, Ruleset } from "../../host/firewall/ruleset";
import { RESERVED_ADDRESS } from "../protocol/srvr";
import type { Server } from "./ensemble";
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
  const failure = await applyRules(host, toRuleset(rule));
  if (failure !== undefined) throw new Refusal([withoutFirewall(host.name, failure)]);
}

export function observationOf(isClosed: boolean, wanted: boolean): Observation<never> {
  return { done: isClosed === wanted, found: isClosed ? "refuses clients" : "open to clients" };
}

/** For a preview: refuses hosts that have no firewall tool, or whose firewall does not work. */
export async function checkFirewalls(servers: readonly Server[]): Promise<Problem[]> {
  const looked = await Promise.all(
    servers.map(async (server) => {
      const failure = await ifReachable(probeRules(server.host, toVariants({ ...ruleOf(server), port: 0 })));
      return failure === undefined ? [] : [withoutFirewall(server.name, failure.replaceAll("\n", " "))];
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
  await removeRules(host, toVariants(rule));
}

/**
 * Some clients have not noticed that their connection has ended. We tell them at once, if the kernel supports it.
 * Otherwise they are told at the kernel's next retry.
 * @param state of the connections to end, as `ss` names it
 */
export async function endConnections(server: Server, state: "fin-wait-1" | "connected"): Promise<void> {
  await resetConnections(server.host, listPorts(ruleOf(server)), state);
}

export function isPortClosed({ host, port }: Endpoint<Host>): Promise<boolean> {
  return hasRules(host, toVariants({ port }));
}

function toRuleset(rule: PortRule): Ruleset {
  return {
    name: `pulumi_zookeeper_${rule.port}`,
    rules: listRules(rule),
    // With iptables, a container engine puts its own rules ahead of ours.
    failureWithoutNft: rule.published ? "no nft, which a server in a container needs" : undefined,
  };
}

function toVariants(rule: PortRule): Variants {
  return [toRuleset({ ...rule, silent: false }), toRuleset({ ...rule, silent: true })];
}

function listRules(rule: PortRule): Rule[] {
  const ports = listPorts(rule);
  if (rule.silent)
    return [
      { hook: "input", ports, exceptLoopback: true, verdict: "drop" },
      { hook: "output", ports, portsOf: "source", exceptLoopback: true, verdict: "drop" },
    ];
  const reject: Rule = { hook: "input", ports, exceptAddress: RESERVED_ADDRESS, verdict: "reject" };
  if (!rule.published) return [reject];
  return [
    reject,
    { hook: "output", ports, onlyDnat: true, verdict: "reject" },
    { hook: "forward", ports, onlyDnat: true, verdict: "reject" },
  ];
}

function listPorts({ port, others = [] }: PortRule): number[] {
  return [port, ...others];
}
