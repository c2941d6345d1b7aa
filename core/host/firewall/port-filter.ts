/**
 * Estimates from a host's own firewall rules whether they admit only some clients to a port. The rules are not evaluated
 * in order, so the answer is good enough to warn or to withhold a forwarding, but must not rule out a move.
 */
import { join } from "node:path";
import type { Host } from "../contract";
import { defineScript } from "../script";
import { parseListing, type ListedLine } from "./rule-listing";

const SCRIPTS = join(__dirname, "scripts");

export const listRulesScript = defineScript(SCRIPTS, "list-rules.sh", { isShared: true }).returning(
  ({ stdout }) => stdout,
);

/** @throws CommandFailed if the rules cannot be listed */
export async function isPortFiltered(host: Host, port: number): Promise<boolean> {
  return restrictsPort(await host.query(listRulesScript, {}), port);
}

/** @param listing the output of `nft list ruleset`, `iptables -S`, or both */
export function restrictsPort(listing: string, port: number): boolean {
  const lines = parseListing(listing);
  const portRules = lines.filter(({ text }) => mentionsPort(text, port));

  // A rule denies the port, to some clients at least.
  if (portRules.some(deniesPackets)) return true;
  // A rule opens the port to everybody.
  if (portRules.some(admitsEveryClient)) return false;
  // The port has a chain of its own, which is not examined here. Such a chain usually lists the clients that are allowed.
  if (portRules.some(jumpsToAnotherChain)) return true;
  // The port has no rule, or only rules that accept some clients. All other clients get the firewall's default.
  return lines.some(deniesByDefault);
}

/** Captures the ports in `dport 2181`, `dport { 22, 2181-2183 }` and `--dports 22,2181:2183`. */
const DESTINATION_PORTS = /dports? (\{[^}]*\}|\S+)/;
const PORT_OR_RANGE = /(\d+)(?:[-:](\d+))?/g;

function mentionsPort(text: string, port: number): boolean {
  const ports = DESTINATION_PORTS.exec(text)?.[1] ?? "";
  return [...ports.matchAll(PORT_OR_RANGE)].some(
    ([, first, last = first]) => Number(first) <= port && port <= Number(last),
  );
}

function deniesPackets({ text }: ListedLine): boolean {
  return /\b(drop|reject)\b/i.test(text);
}

/** These match a condition on the source address, or on an interface other than loopback. */
const NFT_SELECTS_CLIENTS = /\bsaddr\b|\biif(name)? (?!"?lo\b)/;
const IPTABLES_SELECTS_CLIENTS = /\s-s |\s-i (?!lo\b)|--match-set|--src-range/;
/** firewalld sends clients to a zone's chains, such as `filter_IN_internal`, by their address or interface, and all others to `public`. */
const NON_PUBLIC_ZONE_CHAIN = /(^|_)IN_(?!public)/;

function admitsEveryClient({ chain, text }: ListedLine): boolean {
  const selectsClients =
    NFT_SELECTS_CLIENTS.test(text) ||
    IPTABLES_SELECTS_CLIENTS.test(text) ||
    NON_PUBLIC_ZONE_CHAIN.test(chain);
  return /\baccept\b/i.test(text) && !selectsClients;
}

function jumpsToAnotherChain({ text }: ListedLine): boolean {
  return /\bjump\b|-j (?!ACCEPT|LOG)/.test(text);
}

/** Matches an input chain's policy `drop` in either tool, and an iptables rule in INPUT that denies without a condition. */
const DENYING_POLICY = /hook input .*policy drop|^-P INPUT DROP|^-A INPUT -j (DROP|REJECT)/;
/** Matches an nftables rule that denies without a condition, such as `counter packets 0 bytes 0 drop`. */
const NFT_DENIES_ALL = /^(counter packets \d+ bytes \d+ )?(drop|reject)\b/;

function deniesByDefault({ chain, text }: ListedLine): boolean {
  return DENYING_POLICY.test(text) || (/input$/i.test(chain) && NFT_DENIES_ALL.test(text));
}
