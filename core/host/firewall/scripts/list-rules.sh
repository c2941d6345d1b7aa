#!/bin/sh
# Prints the host's firewall rules. Fails if rules may exist that it cannot list. The output has three sections:
# 1. Each of the host's own rules that mentions a packet mark, after `# mark: `. These come from all tables of both tools,
#    and from `ip rule`.
# 2. The whole nftables ruleset.
# 3. The filter table of iptables, if the host has iptables:
#
#    host                                        third section
#    nftables is not available                   `iptables -S`, which must succeed
#    nftables, and a table of legacy iptables    the same
#    iptables keeps its table in nftables        `iptables -S`, which may fail, because the second section has that table too
#    nftables, and no filter table at all        nothing, because asking legacy iptables would load a kernel module
. ./tools.sh

main() {
  read_nft_rules
  # These two listings are only searched for marks.
  all_iptables_tables=$(print_all_iptables_tables) || exit
  routing_rules=$(if has ip; then ip rule; fi) || exit

  print_mark_rules "$nft_rules" "$all_iptables_tables" "$routing_rules"
  printf '%s\n' "$nft_rules"
  if has iptables; then print_iptables_filter_table "$uses_nftables"; fi
}

# Sets $nft_rules to the ruleset, and $uses_nftables to `yes`. Both stay empty if the host lacks nft or its kernel lacks nftables.
read_nft_rules() {
  nft_rules='' uses_nftables=''
  if ! has nft; then return 0; fi
  if nft_rules=$(nft -nn list ruleset 2>/dev/null); then
    uses_nftables=yes
  elif ! is_nftables_unsupported; then
    # The listing has really failed. It is repeated, this time with its error message.
    nft_rules=$(nft -nn list ruleset) || exit
  fi
}

is_nftables_unsupported() {
  LC_ALL=C nft list tables 2>&1 | grep -q 'not supported'
}

print_all_iptables_tables() {
  print_tables iptables-save /proc/net/ip_tables_names && print_tables ip6tables-save /proc/net/ip6_tables_names
}

# print_tables PROGRAM LEGACY_TABLE_LIST
# LEGACY_TABLE_LIST is the file in which the kernel names the tables of legacy iptables that are in use.
print_tables() {
  program=$1 legacy_table_list=$2
  if ! has "$program"; then return 0; fi
  if "$program"; then return 0; fi
  # The program has failed. That hides rules only if a legacy table is in use.
  if grep -qs . "$legacy_table_list"; then return 1; fi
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

# print_iptables_filter_table USES_NFTABLES
# The branches are the rows of the table above.
print_iptables_filter_table() {
  if [ -z "$1" ]; then
    iptables -w -S
  elif has_legacy_filter_table; then
    iptables -w -S
  elif has_nft_filter_table; then
    # iptables refuses to list a table that nft has written.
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
