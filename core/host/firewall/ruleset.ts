/** Firewall rules as data. `nft.ts` and `iptables.ts` render them, and `index.ts` applies them to a host. */

/**
 * The default mark of the forwarding proxy's packets (`forwarding/index.ts`). Rules compare all 32 bits, so that a mark of
 * other software cannot pass for it. A host that has chosen another one substitutes it: see `scripts/mark.sh`.
 */
export const PROXIED_MARK = "0x10100000";

export type Hook = "input" | "output" | "forward";

/** Matches the TCP packets that meet all given conditions. The order of rules is not significant. */
export interface Rule {
  readonly hook: Hook;
  /** `reject` answers with a TCP reset. */
  readonly verdict: "reject" | "drop";
  /** Destination ports. */
  readonly ports: readonly number[];
  /** An IPv4 or IPv6 address. @default any */
  readonly sourceAddress?: string;
  /** An IPv4 destination that is exempt from the rule. */
  readonly exceptAddress?: string;
  /** Exempts the packets that the forwarding proxy receives in place of the host's own server. */
  readonly exceptProxied?: boolean;
  /** Matches only connections whose destination a NAT rule has rewritten. */
  readonly onlyDnat?: boolean;
}

/** Rules that are applied and removed together. They are separate from the host's own rules, and do not survive a reboot. */
export interface Ruleset {
  /** Name of the nftables table. */
  readonly name: string;
  readonly rules: readonly Rule[];
  /**
   * Also blocks the ports of the input rules outside the firewall, so that they stay closed if the firewall is reloaded
   * or flushed. Packets are then dropped, whatever the verdict. The rules may differ only in `sourceAddress`. See `scripts/policies.sh`.
   * @default false
   */
  readonly survivesReload?: boolean;
  /** The file that has the proxy's mark on a host where that is not {@link PROXIED_MARK}. Needed with `exceptProxied`. */
  readonly markFile?: string;
  /** The failure to report on a host without nftables. @default iptables is used there */
  readonly failureWithoutNft?: string;
}
