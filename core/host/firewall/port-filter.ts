/**
 * Estimates from a host's own firewall rules whether they admit only some clients to a port. The rules are not evaluated
 * in order, so the answer is good enough to warn or to withhold a forwarding, but must not rule out a move.
 */
import { join } from "node:path";
import type { Host } from "../contract";
import { defineScript } from "../script";

const SCRIPTS = join(__dirname, "scripts");

export const listRulesScript = defineScript(SCRIPTS, "list-rules.sh", { isShared: true }).returning(
  ({ stdout }) => stdout,
);

/** @throws CommandFailed if the rules cannot be listed */
export async function isPortFiltered(host: Host, port: number): Promise<boolean> {
  return restrictsPort(await host.query(listRulesScript, {}), port);
}

const DENIES = /\b(drop|reject)\b/i;
const SELECTS_CLIENTS = /\bsaddr\b|\biif(name)? (?!"?lo\b)|\s-s |\s-i (?!lo\b)|--match-set|--src-range/;
const DENIES_BY_DEFAULT = /hook input .*policy drop|^-P INPUT DROP|^-A INPUT -j (DROP|REJECT)/;
const DENIES_REST = /^(counter packets \d+ bytes \d+ )?(drop|reject)\b/;
/** firewalld sends clients to a zone's chains by their address or interface, and all others to `public`. */
const ZONE_CHAIN = /(^|_)IN_(?!public)/;

/** @param listing the output of `nft list ruleset`, `iptables -S`, or both */
export function restrictsPort(listing: string, port: number): boolean {
  const rules = parseRules(listing);
  const ofPort = rules.filter(({ text }) => mentionsPort(text, port));
  if (ofPort.some(({ text }) => DENIES.test(text))) return true;
  const admitsAll = ({ chain, text }: ListedRule) =>
    /\baccept\b/i.test(text) && !SELECTS_CLIENTS.test(text) && !ZONE_CHAIN.test(chain);
  if (ofPort.some(admitsAll)) return false;
  return (
    ofPort.some(({ text }) => /\bjump\b|-j (?!ACCEPT|LOG)/.test(text)) ||
    rules.some(
      ({ chain, text }) => DENIES_BY_DEFAULT.test(text) || (/input$/i.test(chain) && DENIES_REST.test(text)),
    )
  );
}

interface ListedRule {
  readonly chain: string;
  readonly text: string;
}

/** Leaves out this package's own rules, and the chains for traffic that the host sends or routes. */
export function parseRules(listing: string): ListedRule[] {
  let [table, chain] = ["", ""];
  return listing.split("\n").flatMap((line) => {
    const text = line.trim();
    table = /^(?:table \w+ (\S+)|-[PNA] )/.exec(text)?.[0] ?? table;
    chain = /^(?:chain|-[PA]) (\S+)/.exec(text)?.[1] ?? chain;
    const isOurs = /pulumi[_-]z/.test(table + chain + text);
    return isOurs || text.startsWith("#") || /output|forward|docker/i.test(chain) ? [] : { chain, text };
  });
}

function mentionsPort(text: string, port: number): boolean {
  const [, ports = ""] = /dports? (\{[^}]*\}|\S+)/.exec(text) ?? [];
  return [...ports.matchAll(/(\d+)(?:[-:](\d+))?/g)].some(
    ([, first, last = first]) => Number(first) <= port && port <= Number(last),
  );
}
