#!/bin/sh
# Adds a ruleset to the firewall. Prints nothing on success, and otherwise the reason.
. ./tools.sh
. ./policies.sh
. ./mark.sh
: "${nft_input?}" "${iptables_commands?}" "${failure_without_nft?}" "${mark_file?}"

record_mark "$mark_file"
use_recorded_mark
print_failure nft "$iptables_commands" "$failure_without_nft" "$nft_input"
[ -n "$failure" ] || add_policies 2>/dev/null || :
