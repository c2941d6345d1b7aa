/**
 * Parses what one of the host's firewall rules does with the firewall mark (fwmark) of a packet. A rule is a line as nftables,
 * iptables or `ip rule` prints it. `marks.ts` uses the result to choose a mark that means nothing to the host.
 */

export interface MarkUsage {
  /** Whether the rule can decide a packet's fate, and does not only mark or log it. */
  readonly hasVerdict: boolean;
  readonly comparisons: readonly MarkComparison[];
  /** Every hexadecimal number in the rule. */
  readonly namedValues: readonly number[];
  /** The bits that the rule reads or writes through a mask. A mask of all bits singles out none, and does not count. */
  readonly claimedBits: number;
}

/** A test of whether `mark & mask` equals `value`, or differs from it. */
export interface MarkComparison {
  readonly mask: number;
  /** Undefined if the mark is compared with a set, a range or a map. */
  readonly value: number | undefined;
}

/** JavaScript's bitwise operators yield signed 32-bit numbers, so this is -1. */
const ALL_BITS = ~0;
const HEX_NUMBER = /\b0x[\da-f]+/gi;

export function parseMarkUsage(listedRule: string): MarkUsage {
  const rule = expandPrefixLengths(listedRule);
  return {
    hasVerdict: NFT_VERDICT.test(rule) || IPTABLES_VERDICT.test(rule),
    comparisons: listComparisons(rule),
    namedValues: (rule.match(HEX_NUMBER) ?? []).map(Number),
    claimedBits: findClaimedBits(rule),
  };
}

/** nftables prints a mask of leading bits as a prefix length. This turns `meta mark != 0x0/12` into `meta mark & 0xfff00000 != 0x0`. */
function expandPrefixLengths(rule: string): string {
  return rule.replace(/meta mark ((?:[!=]= )?0x\w+)\/(\d+)\b/g, (_, comparison: string, length: string) => {
    const mask = 2 ** 32 - 2 ** (32 - Number(length));
    return `meta mark & ${formatHex(mask)} ${comparison}`;
  });
}

const NFT_VERDICT = /\b(accept|drop|reject|return|jump|goto|vmap)\b/;
/** Matches `-j TARGET` and `-g CHAIN`, except for MARK, CONNMARK and LOG, which decide nothing. */
const IPTABLES_VERDICT = /\s-[jg] (?!(CONN)?MARK\b|LOG\b)/;

/** Matches `-m mark --mark 0x4000` and `-m mark ! --mark 0x4000/0xf000`. */
const IPTABLES_MARK_MATCH = /-m mark (?:! )?--mark (?<value>\w+)(?:\/(?<mask>\w+))?/g;
/** Matches `meta mark 0x4000` and `meta mark & 0xf000 != 0x4000`, but no part of an assignment with `set`. */
const NFT_MARK_MATCH = /(?<!set )meta mark (?!set\b)(?:& (?<mask>0x\w+) )?(?:[!=]= )?(?<value>\S+)/g;

function listComparisons(rule: string): MarkComparison[] {
  const matches = [...rule.matchAll(IPTABLES_MARK_MATCH), ...rule.matchAll(NFT_MARK_MATCH)];
  return matches.map(({ groups }) => {
    const value = Number(groups?.["value"]);
    return { mask: Number(groups?.["mask"] ?? ALL_BITS), value: Number.isNaN(value) ? undefined : value };
  });
}

/** Each pattern captures a mask with which a rule reads or writes a part of the mark. */
const MASKS_OF_USED_BITS = [
  // iptables and `ip rule`: `--mark 0x4000/0xf000`, `--set-xmark 0x4000/0xf000`, `fwmark 0x4000/0xf000`
  /mark \w+\/(0x[\da-f]+)/gi,
  // iptables: `-j CONNMARK --restore-mark --nfmask 0xf000`
  /--nfmask (0x[\da-f]+)/gi,
  // nftables, unless it is the value of an assignment: `meta mark & 0xf000 == 0x4000`
  /(?<!set (?:meta |ct )?)mark (?:&|and) (0x[\da-f]+)/gi,
  // nftables: `meta mark set meta mark | 0x4000`
  /mark (?:\||or) (0x[\da-f]+)/gi,
];
/** The mask in `meta mark set meta mark & 0xffff0fff` is the inverse: it names the bits that the rule leaves alone. */
const MASK_OF_UNTOUCHED_BITS = /set (?:meta )?mark (?:&|and) (0x[\da-f]+)/gi;

function findClaimedBits(rule: string): number {
  const masks = [
    ...MASKS_OF_USED_BITS.flatMap((pattern) => captureMasks(rule, pattern)),
    ...captureMasks(rule, MASK_OF_UNTOUCHED_BITS).map((untouchedBits) => ~untouchedBits),
  ];
  return masks.filter((mask) => mask !== ALL_BITS).reduce((bits, mask) => bits | mask, 0);
}

/** `| 0` makes each mask a signed 32-bit number, so that 0xffffffff equals {@link ALL_BITS}. */
function captureMasks(rule: string, pattern: RegExp): number[] {
  return [...rule.matchAll(pattern)].map(([, hex]) => Number(hex) | 0);
}

export function formatHex(value: number): string {
  return `0x${value.toString(16)}`;
}
