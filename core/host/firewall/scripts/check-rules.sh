#!/bin/sh
# Prints `applied=yes` if a ruleset is in place in any of its three forms: as the nftables table $table, as iptables rules, for
# which $iptables_commands is the check, or as IPsec policies (policies.sh).
. ./tools.sh
. ./policies.sh
. ./mark.sh
: "${table?}" "${iptables_commands?}"

has_iptables_rules() {
  has iptables && [ -n "$iptables_commands" ] && run_all_iptables "$iptables_commands" 2>/dev/null
}

substitute_recorded_mark
if has_table "$table" || has_iptables_rules || has_policies; then echo applied=yes; fi
