#!/bin/sh
# Prints the host's firewall rules, as nft and iptables list them. Fails if rules may exist that it cannot list.
#
# Also prints each of the host's own rules that mentions a packet mark, from any table or from `ip rule`, after `# mark: `.
. ./tools.sh

nft_rules='' has_nftables=''
if has nft; then
  if nft_rules=$(nft -nn list ruleset 2>/dev/null); then has_nftables=yes
  # A kernel without nftables has no such rules.
  elif ! LC_ALL=C nft list tables 2>&1 | grep -q 'not supported'; then nft_rules=$(nft -nn list ruleset) || exit
  fi
fi

# save_tables PROGRAM TABLE_LIST tolerates a failure only if no legacy table is in use.
save_tables() { if has "$1"; then "$1" || ! grep -qs . "/proc/net/$2"; fi; }
other_rules=$(save_tables iptables-save ip_tables_names && save_tables ip6tables-save ip6_tables_names) || exit
routing_rules=$(if has ip; then ip rule; fi) || exit
{
  printf '%s\n' "$nft_rules" | awk '$1 == "table" { is_ours = $3 ~ /^pulumi_z/ } !is_ours'
  printf '%s\n' "$other_rules" "$routing_rules"
} | grep -i mark | grep -v 'pulumi[_-]z' | sed 's/^[[:space:]]*/# mark: /'

printf '%s\n' "$nft_rules"
has iptables || exit 0
# Next to nftables, listing a legacy table that is not in use would load its kernel module.
if [ -z "$has_nftables" ] || grep -qsx filter /proc/net/ip_tables_names; then iptables -w -S
# iptables refuses a table that nft has written, and that is listed above.
elif nft list table ip filter >/dev/null 2>&1; then iptables -w -S 2>/dev/null || true
fi
