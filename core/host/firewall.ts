/** Shell functions for rules in a host's firewall. They use nftables, or iptables on older systems. */

/**
 * `with_either close` calls `close_by_nft` or `close_by_iptables`. `say_failure close` does the same, and prints why it
 * failed: the kernel may not support it, or a container may lack the permission.
 */
export const FIREWALL = `
PATH=$PATH:/usr/sbin:/sbin
has() { command -v "$1" >/dev/null 2>&1; }
with_either() {
  if has nft; then "$1_by_nft"
  elif has iptables; then "$1_by_iptables"
  else echo "neither nft nor iptables"; return 1
  fi
}
say_failure() { why=$(with_either "$1" 2>&1) || echo "\${why:-no reason given}"; }`;
