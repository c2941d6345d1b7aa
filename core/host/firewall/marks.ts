/**
 * Chooses the firewall mark (fwmark) for the packets of the forwarding proxy. Our rules that close a port let those packets pass by
 * their mark. The host's own rules may use marks too, as those of Kubernetes and VPNs do, so ours must not mean anything to them.
 *
 * The functions are pure. They take a `listing`, which is the output of `scripts/list-rules.sh`.
 */
import { formatHex, parseMarkUsage, type MarkComparison } from "./mark-usage";
import { parseListing } from "./rule-listing";
import { PROXIED_MARK } from "./ruleset";

/**
 * The marks to choose from, best first. Each has two bits that are eight places apart. Other programs usually number their marks
 * within a field of adjacent bits, so such a value equals none of their marks.
 */
const CANDIDATES = [
  Number(PROXIED_MARK),
  // Marks in the lower 16 bits come next, because Calico and Cilium may claim all of the upper 16.
  ...[0x2020, 0x1010, 0x808, 0x404, 0x202, 0x101],
  ...[0x8080000, 0x4040000, 0x2020000, 0x1010000, 0x808000, 0x404000, 0x202000, 0x101000],
  ...[0x80800, 0x40400, 0x20200, 0x10100, 0x8080, 0x4040],
];

/** `list-rules.sh` repeats the rules that mention a mark with this prefix, from all tables and from `ip rule`. */
const MARK_RULE_PREFIX = "# mark: ";

/**
 * Returns the best mark that the host's rules allow:
 * 1. One that is harmless and unclaimed. It is _harmless_ if no rule names it, and no input rule treats it differently
 *    from an unmarked packet. It is _unclaimed_ if none of its bits is in the mask of any rule.
 * 2. One that is only harmless.
 * 3. The default mark. The caller can find the rule that objects to it with {@link findMarkSensitiveRule}.
 */
export function chooseMark(listing: string): string {
  const markRules = listing.split("\n").filter((line) => line.startsWith(MARK_RULE_PREFIX));
  const usages = markRules.map(parseMarkUsage);
  const isNamed = (mark: number) => usages.some(({ namedValues }) => namedValues.includes(mark));
  const isHarmless = (mark: number) => !isNamed(mark) && findSensitiveRule(listing, mark) === undefined;
  const isUnclaimed = (mark: number) => usages.every(({ claimedBits }) => (mark & claimedBits) === 0);

  const harmlessMarks = CANDIDATES.filter(isHarmless);
  const bestMark = harmlessMarks.find(isUnclaimed) ?? harmlessMarks[0];
  return bestMark === undefined ? PROXIED_MARK : formatHex(bestMark);
}

/**
 * Finds an input rule that would treat a packet with this mark differently from an unmarked one, and could
 * therefore admit a client that it keeps out today.
 */
export function findMarkSensitiveRule(listing: string, mark: string): string | undefined {
  return findSensitiveRule(listing, Number(mark));
}

function findSensitiveRule(listing: string, mark: number): string | undefined {
  // Only a rule that mentions the mark can react to it, and a host may have many thousands of others.
  const markRules = listInputRules(listing).filter((rule) => rule.includes("mark"));
  return markRules.find((rule) => {
    const { hasVerdict, comparisons } = parseMarkUsage(rule);
    return hasVerdict && comparisons.some((comparison) => differsFromUnmarked(comparison, mark));
  });
}

const PREROUTING_OR_POSTROUTING = /routing/i;

/** `parseListing` already leaves out the chains for output and for forwarded packets. */
function listInputRules(listing: string): string[] {
  return parseListing(listing)
    .filter(({ chain }) => !PREROUTING_OR_POSTROUTING.test(chain))
    .map(({ text }) => text);
}

/** Whether the comparison may have another result for a packet with this mark than for an unmarked packet. */
function differsFromUnmarked({ mask, value }: MarkComparison, mark: number): boolean {
  const visibleBits = mark & mask;
  if (visibleBits === 0) return false;
  // A set, a range or a map is not evaluated, and so must be assumed to tell the two apart.
  if (value === undefined) return true;
  const matchesOnlyUnmarked = value === 0;
  const matchesOnlyMarked = value === visibleBits;
  return matchesOnlyUnmarked || matchesOnlyMarked;
}
