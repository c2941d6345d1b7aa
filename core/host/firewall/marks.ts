/** Chooses the firewall mark of the forwarding proxy's packets, from the marks that a host's own rules use. Pure. */
import { parseRules } from "./port-filter";
import { PROXIED_MARK } from "./ruleset";

/**
 * The default comes first. Each candidate has two distant bits, so that it equals no mark of a program that owns a field of
 * adjacent bits. The lower half comes next, because Calico and Cilium may claim the whole upper half.
 */
const CANDIDATES = [20, 5, 4, 3, 2, 1, 0, 19, 18, 17, 16, 15, 14, 13, 12, 11, 10, 9, 8, 7, 6].map(
  (shift) => 0x101 << shift,
);

/**
 * Returns a mark that no rule names, and that is outside all of their masks. If the masks leave no room, it is enough that
 * no input rule tells the mark from none. If even that is impossible, {@link findMarkSensitiveRule} says why.
 * @param listing the output of `listRulesScript`
 */
export function chooseMark(listing: string): string {
  const rules = listing
    .split("\n")
    .filter((line) => line.startsWith(MARK_RULE_PREFIX))
    .map(expandPrefixes);
  const named = new Set(rules.flatMap((rule) => rule.match(/\b0x[\da-f]+/gi) ?? []).map(Number));
  const owned = rules.flatMap(listOwnedBits).reduce((all, bits) => all | bits, 0);
  const harmless = CANDIDATES.filter((mark) => !named.has(mark))
    .map((mark) => `0x${mark.toString(16)}`)
    .filter((mark) => findMarkSensitiveRule(listing, mark) === undefined);
  return harmless.find((mark) => (Number(mark) & owned) === 0) ?? harmless[0] ?? PROXIED_MARK;
}

/** `list-rules.sh` repeats the rules that mention a mark with this prefix, from all tables and from `ip rule`. */
const MARK_RULE_PREFIX = "# mark: ";

/** nftables prints a mask of leading bits as a prefix length. This turns `meta mark != 0x0/12` into `meta mark & 0xfff00000 != 0x0`. */
function expandPrefixes(rule: string): string {
  return rule.replace(
    /meta mark ((?:[!=]= )?0x\w+)\/(\d+)\b/g,
    (_, comparison: string, length: string) =>
      `meta mark & 0x${(2 ** 32 - 2 ** (32 - Number(length))).toString(16)} ${comparison}`,
  );
}

/** Returns the masks with which a rule reads or writes a part of the mark. A mask of all bits claims none of them. */
function listOwnedBits(rule: string): number[] {
  const findNumbers = (pattern: RegExp) =>
    [...rule.matchAll(pattern)].map(([, digits]) => Number(digits) | 0);
  return [
    ...findNumbers(
      /(?:mark \w+\/|--nfmask |(?<!set (?:meta |ct )?)mark (?:&|and) |mark (?:\||or) )(0x[\da-f]+)/gi,
    ),
    // In an assignment, nftables names the bits that are kept.
    ...findNumbers(/set (?:meta )?mark (?:&|and) (0x[\da-f]+)/gi).map((kept) => ~kept),
  ].filter((mask) => mask !== ~0);
}

/**
 * Finds an input rule that would treat a packet with this mark differently from an unmarked one, and could
 * therefore admit a client that it keeps out today.
 * @param listing the output of `listRulesScript`
 */
export function findMarkSensitiveRule(listing: string, mark: string): string | undefined {
  return parseRules(listing).find(
    ({ chain, text }) =>
      !/routing/i.test(chain) && HAS_VERDICT.test(text) && distinguishesMark(expandPrefixes(text), mark),
  )?.text;
}

const HAS_VERDICT = /\b(accept|drop|reject|return|jump|goto|vmap)\b|\s-[jg] (?!(CONN)?MARK\b|LOG\b)/;
const IPTABLES_MARK_MATCH = /-m mark (?:! )?--mark (?<value>\w+)(?:\/(?<mask>\w+))?/g;
const NFT_MARK_MATCH = /(?<!set )meta mark (?!set\b)(?:& (?<mask>0x\w+) )?(?:[!=]= )?(?<value>\S+)/g;

function distinguishesMark(rule: string, mark: string): boolean {
  return [...rule.matchAll(IPTABLES_MARK_MATCH), ...rule.matchAll(NFT_MARK_MATCH)].some(({ groups }) => {
    const value = Number(groups?.["value"]);
    const masked = Number(mark) & Number(groups?.["mask"] ?? -1);
    // A set, a range or a map is not evaluated.
    return masked !== 0 && (Number.isNaN(value) || value === 0 || value === masked);
  });
}
