#!/bin/sh
# Prints the host's firewall rules. Fails if rules may exist that it cannot list. The output has three sections:
# 1. Each of the host's own rules that mentions a packet mark, after `# mark: `. These come from all tables of both tools,
#    and from `ip rule`.
# 2. The whole nftables ruleset.
# 3. The filter table of iptables.
. ./tools.sh

main() {
  read_nft_rules
  # These two listings are only searched for marks.
  all_iptables_tables=$(print_all_iptables_tables) || exit
  routing_rules=$(if has ip; then ip rule; fi) || exit

  print_mark_rules "$nft_rules" "$all_iptables_tables" "$routing_rules"
  printf '%s\n' "$nft_rules"
  if has iptables; then print_iptables_filter_table; fi
}

# Sets $nft_rules, and sets $uses_nftables unless the host lacks nft or its kernel lacks nftables.
read_nft_rules() {
  nft_rules='' uses_nftables=''
  if ! has nft; then return 0; fi
  if nft_rules=$(nft -nn list ruleset 2>/dev/null); then
    uses_nftables=yes
    return 0
  fi
  if is_nftables_unsupported; then return 0; fi
  # The listing has failed for another reason. It is repeated, this time with its error message.
  nft_rules=$(nft -nn list ruleset) || exit
}

is_nftables_unsupported() {
  LC_ALL=C nft list tables 2>&1 | grep -q 'not supported'
}

print_all_iptables_tables() {
  print_tables iptables-save /proc/net/ip_tables_names && print_tables ip6tables-save /proc/net/ip6_tables_names
}

# print_tables PROGRAM LEGACY_TABLE_LIST
# The list names the tables of legacy iptables that are in use. If it is empty, a failure of the program hides no rules.
print_tables() {
  program=$1 legacy_table_list=$2
  if ! has "$program"; then return 0; fi
  "$program" || ! grep -qs . "$legacy_table_list"
}

# print_mark_rules NFT_RULES IPTABLES_TABLES ROUTING_RULES
# This package's own tables, chains and rules are left out. Their names or comments contain `pulumi_z` or `pulumi-z`.
print_mark_rules() {
  {
    printf '%s\n' "$1" | drop_our_nft_tables
    printf '%s\n' "$2" "$3"
  } | grep -i mark | grep -v 'pulumi[_-]z' | sed 's/^[[:space:]]*/# mark: /'
}

# A table lasts from a line such as `table inet NAME {` to the next such line.
drop_our_nft_tables() {
  awk '$1 == "table" { is_ours = $3 ~ /^pulumi_z/ } !is_ours { print }'
}

# Prints nothing on a host with nftables that has no filter table. Asking legacy iptables there would load a kernel module.
print_iptables_filter_table() {
  if [ -z "$uses_nftables" ] || has_legacy_filter_table; then
    iptables -w -S
  elif has_nft_filter_table; then
    # iptables refuses to list a table that nft has written. That is no loss, because the second section has that table.
    iptables -w -S 2>/dev/null || true
  fi
}

has_legacy_filter_table() {
  grep -qsx filter /proc/net/ip_tables_names
}

has_nft_filter_table() {
  nft list table ip filter >/dev/null 2>&1
}

main
