/**
 * Estimates from a host's own firewall rules whether they admit only some clients to a port. The rules are not evaluated
 * in order, so the answer is good enough for a warning, but not for a refusal.
 */
import { join } from "node:path";
import type { Host } from "../contract";
import { defineScript } from "../script";
import { PROXIED_MARK } from "./ruleset";

const SCRIPTS = join(__dirname, "scripts");

export const listRulesScript = defineScript(SCRIPTS, "list-rules.sh").returning((output) =>
  output.has("unknown") ? undefined : output.stdout,
);

/** @returns undefined if the rules cannot be listed */
export async function isPortFiltered(host: Host, port: number): Promise<boolean | undefined> {
  const listing = await host.query(listRulesScript, {});
  return listing === undefined ? undefined : restrictsPort(listing, port);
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

/**
 * Finds an input rule that would treat a packet with {@link PROXIED_MARK} differently from an unmarked one, and could
 * therefore admit a client that it keeps out today.
 * @param listing as for {@link restrictsPort}
 */
export function findMarkSensitiveRule(listing: string): string | undefined {
  return parseRules(listing).find(
    ({ chain, text }) => !/routing/i.test(chain) && HAS_VERDICT.test(text) && distinguishesProxiedMark(text),
  )?.text;
}

const HAS_VERDICT = /\b(accept|drop|reject|return|jump|goto|vmap)\b|\s-[jg] (?!(CONN)?MARK\b|LOG\b)/;
const IPTABLES_MARK_MATCH = /-m mark (?:! )?--mark (?<value>\w+)(?:\/(?<mask>\w+))?/g;
const NFT_MARK_MATCH = /(?<!set )meta mark (?!set\b)(?:& (?<mask>0x\w+) )?(?:[!=]= )?(?<value>\S+)/g;

function distinguishesProxiedMark(rule: string): boolean {
  return [...rule.matchAll(IPTABLES_MARK_MATCH), ...rule.matchAll(NFT_MARK_MATCH)].some(({ groups }) => {
    const value = Number(groups?.["value"]);
    const masked = Number(PROXIED_MARK) & Number(groups?.["mask"] ?? -1);
    // A set, a range or a map is not evaluated.
    return masked !== 0 && (Number.isNaN(value) || value === 0 || value === masked);
  });
}

interface ListedRule {
  readonly chain: string;
  readonly text: string;
}

/** Leaves out this package's own rules, and the chains for traffic that the host sends or routes. */
function parseRules(listing: string): ListedRule[] {
  let [table, chain] = ["", ""];
  return listing.split("\n").flatMap((line) => {
    const text = line.trim();
    table = /^(?:table \w+ (\S+)|-[PNA] )/.exec(text)?.[0] ?? table;
    chain = /^(?:chain|-[PA]) (\S+)/.exec(text)?.[1] ?? chain;
    const isOurs = /pulumi[_-]z/.test(table + chain + text);
    return isOurs || /output|forward|docker/i.test(chain) ? [] : { chain, text };
  });
}

function mentionsPort(text: string, port: number): boolean {
  const [, ports = ""] = /dports? (\{[^}]*\}|\S+)/.exec(text) ?? [];
  return [...ports.matchAll(/(\d+)(?:[-:](\d+))?/g)].some(
    ([, first, last = first]) => Number(first) <= port && port <= Number(last),
  );
}
