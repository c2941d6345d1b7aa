#!/bin/sh
# Prints `applied=yes` if the nftables table exists, the iptables command succeeds, or a port is blocked.
. ./tools.sh
. ./policies.sh
. ./mark.sh
: "${table?}" "${iptables_commands?}"

use_recorded_mark
has_marker() { [ -n "$iptables_commands" ] && run_all_iptables "$iptables_commands" 2>/dev/null; }
if has_table "$table" || { has iptables && has_marker; } || has_policies; then echo applied=yes; fi
