#!/bin/sh
# Prints the host's firewall rules, as nft and iptables list them. Prints `unknown=yes` if the main tool fails.
. ./tools.sh

if has nft; then
  nft -nn list ruleset 2>/dev/null || echo unknown=yes
  # Listing a legacy table that is not in use would load its kernel module.
  ! grep -qsx filter /proc/net/ip_tables_names || iptables -w -S 2>/dev/null
  ! nft list table ip filter >/dev/null 2>&1 || iptables -w -S 2>/dev/null
elif has iptables; then iptables -w -S 2>/dev/null || echo unknown=yes
fi
exit 0
