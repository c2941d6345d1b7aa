# shellcheck shell=sh
# A rule that closes a port exempts the packets of the forwarding proxy, which it recognizes by a firewall mark. Rules are
# rendered with the default mark, `$exempt_mark`. These functions substitute the mark that this host has chosen instead.
#
# The ruleset $table keeps the mark with which it was applied, because iptables and `ip xfrm` find a rule only by its exact
# text, and the forwarding may be removed first.
: "${table?}" "${exempt_mark?}" "${iptables_commands?}"

applied_mark_file=/run/pulumi-zookeeper/$table-mark

# record_mark FILE
# Remembers the host's mark, which is in FILE if it is not the default. An earlier record stays.
record_mark() {
  if [ -e "$1" ] && [ ! -e "$applied_mark_file" ]; then
    mkdir -p "${applied_mark_file%/*}" && cp "$1" "$applied_mark_file"
  fi
}

# Puts the recorded mark, if there is one, into $iptables_commands, $nft_input and $exempt_mark.
substitute_recorded_mark() {
  [ -s "$applied_mark_file" ] || return 0
  read -r host_mark <"$applied_mark_file" || return 0
  iptables_commands=$(printf '%s\n' "$iptables_commands" | sed "s/$exempt_mark/$host_mark/g")
  nft_input=$(printf '%s\n' "${nft_input-}" | sed "s/$exempt_mark/$host_mark/g")
  exempt_mark=$host_mark
}

forget_mark() {
  if [ -e "$applied_mark_file" ]; then rm "$applied_mark_file"; fi
}
