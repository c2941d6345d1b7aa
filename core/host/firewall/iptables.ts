/**
 * Renders a ruleset for iptables, for older hosts that have no nftables. The output is one command per line, in the
 * format that `run_iptables` in `scripts/tools.sh` reads.
 *
 * iptables has no transactions. The last IPv4 command therefore serves as the marker that the whole ruleset is in place.
 */
import { isIPv6 } from "node:net";
import { PROXIED_MARK, type Hook, type Rule, type Ruleset } from "./ruleset";

type Tool = "iptables" | "ip6tables";

interface Command {
  /** A shell function of `scripts/tools.sh`. The command is skipped unless the function succeeds. */
  readonly condition: "always" | "has_ipv6";
  readonly tool: Tool;
  readonly action: "-I" | "-C" | "-D" | "-S";
  readonly args: string;
}

const IPV4 = { condition: "always", tool: "iptables" } as const;
/** Fails on a host that has IPv6 but no ip6tables, where the port would otherwise stay open over IPv6. */
const IPV6 = { condition: "has_ipv6", tool: "ip6tables" } as const;

/** Commands that add the rules. */
export function renderIptables(ruleset: Ruleset): string {
  return formatCommands(listCommands(ruleset));
}

/** Renders a command that succeeds if the ruleset is in place. */
export function renderIptablesPresenceCheck(ruleset: Ruleset): string {
  const markers = listCommands(ruleset)
    .filter(({ tool }) => tool === "iptables")
    .slice(-1);
  return formatCommands(markers.map((marker) => ({ ...marker, action: "-C" })));
}

/** Commands that remove whatever exists of the ruleset. IPv4 comes last, because it holds the marker. */
export function renderIptablesRemoval(ruleset: Ruleset): string {
  const commands = listCommands(ruleset);
  const buildInverseCommands = (tool: Tool): Command[] =>
    commands
      .filter((command) => command.tool === tool)
      .map(({ args }) => ({ condition: "always", tool, action: "-D", args }));
  const tools = ["ip6tables", "iptables"] as const;
  return formatCommands(tools.flatMap(buildInverseCommands));
}

/** Commands that change nothing, and fail if the tools cannot be used. */
export function renderIptablesProbe(): string {
  return formatCommands([IPV4, IPV6].map((family) => ({ ...family, action: "-S", args: "INPUT" })));
}

function listCommands({ rules }: Ruleset): Command[] {
  return [IPV4, IPV6].flatMap((family) =>
    rules.flatMap((rule) =>
      renderRule(rule, family.tool).map((spec): Command => {
        const args = `${toChain(rule.hook)} ${spec} -m comment --comment pulumi-zookeeper`;
        return { ...family, action: "-I", args };
      }),
    ),
  );
}

/** One specification per port. The first port comes last, so that the marker does not depend on the other ports. */
function renderRule(rule: Rule, tool: Tool): string[] {
  const { ports, exceptAddress, sourceAddress } = rule;
  if (sourceAddress && isIPv6(sourceAddress) !== (tool === "ip6tables")) return [];
  return [...ports.slice(1), ...ports.slice(0, 1)].map((port) =>
    [
      "-p tcp",
      sourceAddress && `-s ${sourceAddress}`,
      exceptAddress && tool === "iptables" && `! -d ${exceptAddress}`,
      `--dport ${port}`,
      rule.exceptProxied && `-m mark ! --mark ${PROXIED_MARK}`,
      rule.onlyDnat && "-m conntrack --ctstate DNAT",
      rule.verdict === "reject" ? "-j REJECT --reject-with tcp-reset" : "-j DROP",
    ]
      .filter(Boolean)
      .join(" "),
  );
}

function toChain(hook: Hook): string {
  return hook.toUpperCase();
}

function formatCommands(commands: readonly Command[]): string {
  return commands
    .map(({ condition, tool, action, args }) => `${condition} ${tool} ${action} ${args}`)
    .join("\n");
}
