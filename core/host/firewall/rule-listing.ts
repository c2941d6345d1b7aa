/** Picks the lines that concern incoming traffic from a listing of a host's firewall: the output of `scripts/list-rules.sh`. */

/** One line of a listing. Besides rules, there are lines such as `chain input {`, `-P INPUT DROP` and `}`. */
export interface ListedLine {
  /** The name of the chain that the line is in. */
  readonly chain: string;
  readonly text: string;
}

/** `table inet filter`. The lines that follow belong to that nftables table. */
const NFT_TABLE_START = /^table \w+ \S+/;
/** Every line of iptables begins with `-P`, `-N` or `-A`. */
const IPTABLES_LINE = /^-[PNA] /;
/** Captures the chain in `chain input {`, `-P INPUT DROP` and `-A INPUT …`. */
const CHAIN_NAME = /^(?:chain|-[PA]) (\S+)/;
/** The names of this package's own tables and chains begin with `pulumi_z`. */
const OUR_NAME = /\bpulumi_z/;
/** Marks this package's rules in the host's own chains. Some versions of iptables print every comment in quotes. */
const OUR_COMMENT = /comment (?:pulumi-zookeeper|"pulumi-zookeeper")(?: |$)/;
/** A comment or a log prefix, in which the host's owner may well mention this package. */
const FREE_TEXT = /"(?:\\.|[^"\\])*"|--comment \S+/g;
/** The chains for traffic that the host sends or routes. */
const CHAIN_FOR_OTHER_TRAFFIC = /output|forward|docker/i;

/** Whether this line, or the table or chain with this name, is one of this package's own. */
export function isOurs(text: string): boolean {
  return OUR_COMMENT.test(text) || OUR_NAME.test(text.replace(FREE_TEXT, ""));
}

/**
 * Leaves out this package's own rules, the chains for traffic that the host sends or routes, comments, and all tables of iptables
 * but `filter`.
 */
export function parseListing(listing: string): ListedLine[] {
  const lines: ListedLine[] = [];
  let isInOurNftTable = false;
  let isInOtherIptablesTable = false;
  let chain = "";
  for (const line of listing.split("\n")) {
    const text = line.trim();
    const tableStart = NFT_TABLE_START.exec(text)?.[0];
    if (tableStart) isInOurNftTable = isOurs(tableStart);
    else if (IPTABLES_LINE.test(text)) isInOurNftTable = false;
    if (text.startsWith("*") || text === "COMMIT") isInOtherIptablesTable = /^\*(?!filter)/.test(text);
    chain = CHAIN_NAME.exec(text)?.[1] ?? chain;

    if (isInOurNftTable || isOurs(chain) || isOurs(text)) continue;
    if (isInOtherIptablesTable || CHAIN_FOR_OTHER_TRAFFIC.test(chain) || text.startsWith("#")) continue;
    lines.push({ chain, text });
  }
  return lines;
}
