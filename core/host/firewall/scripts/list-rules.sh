#!/bin/sh
# Prints the host's firewall rules. Fails if rules may exist that it cannot list. The output has these sections:
# 1. Each of the host's own rules that mentions a packet mark, after `# mark: `. These come from all tables of both tools,
#    and from `ip rule`.
# 2. The whole nftables ruleset.
# 3. The tables of iptables and of ip6tables. Each program's output follows a line `# iptables: FAMILY VERSION`.
# 4. The sets that those rules use, after `# ipset: `.
# 5. A line `# address: INTERFACE ADDRESS` for each address of the host, if it has the program `ip`.
. ./tools.sh

main() {
  read_nft_rules
  iptables_rules='' routing_rules='' addresses=''
  if has iptables || has ip6tables; then iptables_rules=$(print_both_families) || exit; fi
  if has ip; then
    routing_rules=$(ip rule) || exit
    addresses=$(ip -o address) || exit
  fi

  print_mark_rules "$nft_rules" "$iptables_rules" "$routing_rules"
  printf '%s\n' "$nft_rules" "$iptables_rules"
  case $iptables_rules in *--match-set*) print_ipsets || exit ;; esac
  split_lines "$addresses" print_addresses
}

# print_addresses LINE…
# Takes lines such as `2: eth0    inet 192.0.2.1/24 brd …`.
print_addresses() {
  set -f
  for address_line; do
    # shellcheck disable=SC2086 # splits the line into its words
    set -- $address_line
    printf '# address: %s %s\n' "$2" "${4%%/*}"
  done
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

print_both_families() {
  print_iptables ip iptables && print_iptables ip6 ip6tables
}

# print_iptables FAMILY PROGRAM
print_iptables() {
  family=$1 program=$2
  if ! has "$program"; then return 0; fi
  version=$("$program" -V 2>/dev/null)
  echo "# iptables: $family $version"
  if ! print_tables && may_hide_rules; then return 1; fi

  # A host that has changed to nftables may still have rules in the legacy tables, and the kernel applies both.
  case $version in *nf_tables*) ;; *) return 0 ;; esac
  if has_legacy_tables && has "$program-legacy-save"; then
    echo "# iptables: $family legacy"
    "$program-legacy-save"
  fi
}

print_tables() {
  if has "$program-save"; then
    "$program-save"
  # Asking for a legacy table that is not in use would load a kernel module.
  elif may_hide_rules || nft list table "$family" filter >/dev/null 2>&1; then
    "$program" -w -S
  fi
}

# Whether iptables may have rules that nft has not listed. iptables refuses to list a table that nft has written, and ip6tables
# fails on a host without IPv6.
may_hide_rules() {
  if has_legacy_tables; then return 0; fi
  if [ -n "$uses_nftables" ]; then return 1; fi
  [ "$family" = ip ] || has_ipv6
}

has_legacy_tables() {
  has_content "/proc/net/${family}_tables_names"
}

print_ipsets() {
  if ! has ipset; then return 0; fi
  ipsets=$(ipset save) || return
  printf '%s\n' "$ipsets" | sed 's/^/# ipset: /'
}

# print_mark_rules NFT_RULES IPTABLES_TABLES ROUTING_RULES
# This package's own tables, chains and rules are left out. Their names or comments contain `pulumi_z` or `pulumi-z`.
print_mark_rules() {
  case $1$2$3 in *[Mm][Aa][Rr][Kk]*) ;; *) return 0 ;; esac
  # An nftables table lasts from a line such as `table inet NAME {` to the next such line, or to the separator `table`.
  printf '%s\n' "$1" table "$2" "$3" | awk '
    $1 == "table" { is_ours = $3 ~ /^pulumi_z/ }
    !is_ours && tolower($0) ~ /mark/ && !/pulumi[_-]z/ { sub(/^[ \t]*/, ""); print "# mark: " $0 }'
}

main
