# shellcheck shell=sh disable=SC2034 # remove-rules.sh reads `had_policies`
# Blocks local TCP ports with IPsec policies (ip-xfrm(8)), as a second barrier behind a firewall rule. firewalld, ufw and
# `nft flush ruleset` may remove any firewall rule at any time, but they do not touch these policies. No IPsec is involved
# otherwise, and packets that the host forwards are not affected.
: "${table?}" "${blocked_ports?}" "${exempt_address?}" "${exempt_mark?}"

loopback_exemption=/proc/sys/net/ipv4/conf/lo/disable_policy
loopback_mark=/run/pulumi-zookeeper/$table-checks-loopback

# run_xfrm ACTION SOURCE DESTINATION PORT [SETTINGS…]
run_xfrm() {
  xfrm_selector="$1 src $2 dst $3 proto tcp dport $4 dir in"
  shift 4
  # shellcheck disable=SC2086 # the selector is a list of words
  ip xfrm policy $xfrm_selector "$@"
}

add_policies() {
  [ -n "$blocked_ports" ] || return 0
  # The kernel exempts IPv4 loopback traffic from all policies. The exemption is lifted only on a host that has no
  # policies of its own, which could reject that traffic.
  policies=$(ip xfrm policy list dir in)
  if [ -z "$policies" ] && grep -q 1 "$loopback_exemption"; then
    mkdir -p "${loopback_mark%/*}" && touch "$loopback_mark" && echo 0 >"$loopback_exemption"
  fi
  # On a host that demands IPsec of some peers, an exemption for the mark would override that demand.
  case $policies in *tmpl*) allowed_mark= ;; *) allowed_mark=$exempt_mark ;; esac
  for blocked_port in $blocked_ports; do
    [ -z "$exempt_address" ] || run_xfrm update 0.0.0.0/0 "$exempt_address" "$blocked_port" priority 1 action allow || return
    for any in 0.0.0.0/0 ::/0; do
      [ -z "$allowed_mark" ] || run_xfrm update "$any" "$any" "$blocked_port" mark "$allowed_mark" priority 1 action allow
      run_xfrm update "$any" "$any" "$blocked_port" priority 2 action block
    done
  done
}

has_policies() {
  for blocked_port in $blocked_ports; do ! run_xfrm get 0.0.0.0/0 0.0.0.0/0 "$blocked_port" >/dev/null 2>&1 || return 0; done
  return 1
}

# Sets `had_policies` if there were any.
remove_policies() {
  for blocked_port in $blocked_ports; do
    for any in ::/0 0.0.0.0/0; do
      ! run_xfrm delete "$any" "$any" "$blocked_port" 2>/dev/null || had_policies=yes
      [ -z "$exempt_mark" ] || run_xfrm delete "$any" "$any" "$blocked_port" mark "$exempt_mark" 2>/dev/null
    done
    [ -z "$exempt_address" ] || run_xfrm delete 0.0.0.0/0 "$exempt_address" "$blocked_port" 2>/dev/null
  done
  [ ! -e "$loopback_mark" ] || { echo 1 >"$loopback_exemption" && rm "$loopback_mark"; }
}
