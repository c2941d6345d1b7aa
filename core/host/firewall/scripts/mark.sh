# shellcheck shell=sh
# Rules are rendered with the default mark of the forwarding proxy, `$exempt_mark`. These functions substitute the mark that
# this host has chosen instead. A ruleset keeps the mark with which it was applied, because iptables and `ip xfrm` find a
# rule only by its exact text, and the forwarding may be removed first.
: "${table?}" "${exempt_mark?}" "${iptables_commands?}"

applied_mark=/run/pulumi-zookeeper/$table-mark

# record_mark FILE
record_mark() { [ ! -e "$1" ] || [ -e "$applied_mark" ] || { mkdir -p "${applied_mark%/*}" && cp "$1" "$applied_mark"; }; }
use_recorded_mark() {
  [ -s "$applied_mark" ] && read -r host_mark <"$applied_mark" || return 0
  iptables_commands=$(printf '%s\n' "$iptables_commands" | sed "s/$exempt_mark/$host_mark/g")
  nft_input=$(printf '%s\n' "${nft_input-}" | sed "s/$exempt_mark/$host_mark/g")
  exempt_mark=$host_mark
}
forget_mark() { [ ! -e "$applied_mark" ] || rm "$applied_mark"; }
