#!/bin/sh
# Adds a ruleset to the firewall, for `applyRules` in ../index.ts. Prints nothing on success, and otherwise the reason.
# If the ruleset must survive a reload of the firewall, its ports are also blocked with IPsec policies, whose parameters
# policies.sh describes.
#
#   $nft_input, $iptables_commands   The ruleset, rendered for each tool.
#   $failure_without_nft             If set, a host without nftables reports this instead of using iptables.
#   $mark_file                       Exists if the forwarding proxy on this host has another firewall mark than the default.
. ./tools.sh
. ./policies.sh
. ./mark.sh
: "${nft_input?}" "${iptables_commands?}" "${failure_without_nft?}" "${mark_file?}"

apply_with_nft() {
  nft "$nft_input"
}

# The rules were rendered with the default mark. This rewrites $nft_input and $iptables_commands with the host's own mark,
# and records that mark, so that the same rules can be found and removed later.
record_mark "$mark_file"
substitute_recorded_mark

if failure=$(run_with_available_tool apply_with_nft "$iptables_commands" "$failure_without_nft" 2>&1); then
  # The IPsec policies are only a second barrier, so their failure is ignored.
  add_policies 2>/dev/null || :
else
  echo "${failure:-no reason given}"
fi
