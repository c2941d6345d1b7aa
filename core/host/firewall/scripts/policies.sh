# shellcheck shell=sh disable=SC2034 # remove-rules.sh reads `was_applied`
# Blocks local TCP ports with IPsec policies (ip-xfrm(8)), as a second barrier behind a firewall rule. firewalld, ufw and
# `nft flush ruleset` may remove any firewall rule at any time, but they do not touch these policies. No IPsec is involved
# otherwise, and packets that the host forwards are not affected. Without $blocked_sources, every peer is blocked.
: "${table?}" "${blocked_ports?}" "${blocked_sources?}" "${exempt_address?}" "${exempt_mark?}"

loopback_exemption=/proc/sys/net/ipv4/conf/lo/disable_policy
loopback_mark=/run/pulumi-zookeeper/$table-checks-loopback

# run_xfrm ACTION SOURCE DESTINATION PORT [SETTINGS…]
run_xfrm() {
  xfrm_selector="$1 src $2 dst $3 proto tcp dport $4 dir in"
  shift 4
  # shellcheck disable=SC2086 # the selector is a list of words
  ip xfrm policy $xfrm_selector "$@"
}

# Sets `any` to the prefix that covers the address family of $1.
select_family() { case $1 in *:*) any=::/0 ;; *) any=0.0.0.0/0 ;; esac; }

add_policies() {
  [ -n "$blocked_ports" ] || return 0
  # The kernel exempts IPv4 loopback traffic from all policies. The exemption is lifted only on a host that has no
  # policies of its own, which could reject that traffic.
  policies=$(ip xfrm policy list dir in)
  if [ -z "$policies$blocked_sources" ] && grep -q 1 "$loopback_exemption"; then
    mkdir -p "${loopback_mark%/*}" && touch "$loopback_mark" && echo 0 >"$loopback_exemption"
  fi
  # On a host that demands IPsec of some peers, an exemption for the mark would override that demand.
  case $policies in *tmpl*) allowed_mark= ;; *) allowed_mark=$exempt_mark ;; esac
  for blocked_port in $blocked_ports; do
    [ -z "$exempt_address" ] || run_xfrm update 0.0.0.0/0 "$exempt_address" "$blocked_port" priority 1 action allow || return
    for peer in ${blocked_sources:-0.0.0.0/0 ::/0}; do
      select_family "$peer"
      [ -z "$allowed_mark" ] || run_xfrm update "$peer" "$any" "$blocked_port" mark "$allowed_mark" priority 1 action allow
      run_xfrm update "$peer" "$any" "$blocked_port" priority 2 action block
    done
  done
}

has_policies() {
  for blocked_port in $blocked_ports; do ! run_xfrm get 0.0.0.0/0 0.0.0.0/0 "$blocked_port" >/dev/null 2>&1 || return 0; done
  return 1
}

# for_each_policy FUNCTION calls it with `SOURCE DESTINATION PORT [SETTINGS…]` for each policy that may have been added.
for_each_policy() {
  for blocked_port in $blocked_ports; do
    for peer in ${blocked_sources:-::/0 0.0.0.0/0}; do
      select_family "$peer"
      "$1" "$peer" "$any" "$blocked_port"
      [ -z "$exempt_mark" ] || "$1" "$peer" "$any" "$blocked_port" mark "$exempt_mark"
    done
    [ -z "$exempt_address" ] || "$1" 0.0.0.0/0 "$exempt_address" "$blocked_port"
  done
}
print_deletion() { echo "xfrm policy delete src $1 dst $2 proto tcp dport $3 dir in ${4-} ${5-}"; }
delete_policy() { ! run_xfrm delete "$@" 2>/dev/null || was_applied=yes; }

# Sets `was_applied` if there were any. Clients are waiting, so a single call is tried first. It ends at a missing policy.
remove_policies() {
  [ -n "$blocked_ports" ] || return 0
  if for_each_policy print_deletion | ip -batch - 2>/dev/null; then was_applied=yes; else for_each_policy delete_policy; fi
  [ ! -e "$loopback_mark" ] || { echo 1 >"$loopback_exemption" && rm "$loopback_mark"; }
}
