#!/bin/sh
# Prints the host's firewall rules, as nft and iptables list them. Prints `unknown=yes` if the main tool fails.
. ./tools.sh

# Also prints each of the host's own rules that mentions a packet mark, from any table or from `ip rule`, after `# mark: `.
list_all_rules() {
  ! has nft || nft -nn list ruleset | awk '$1 == "table" { is_ours = $3 ~ /^pulumi_z/ } !is_ours'
  ! has iptables-save || iptables-save
  ! has ip6tables-save || ip6tables-save
  ip rule
}
list_all_rules 2>/dev/null | grep -i mark | grep -v 'pulumi[_-]z' | sed 's/^[[:space:]]*/# mark: /'

if has nft; then
  nft -nn list ruleset 2>/dev/null || echo unknown=yes
  # Listing a legacy table that is not in use would load its kernel module.
  ! grep -qsx filter /proc/net/ip_tables_names || iptables -w -S 2>/dev/null
  ! nft list table ip filter >/dev/null 2>&1 || iptables -w -S 2>/dev/null
elif has iptables; then iptables -w -S 2>/dev/null || echo unknown=yes
fi
exit 0
