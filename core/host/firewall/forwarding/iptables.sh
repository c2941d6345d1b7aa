# shellcheck shell=sh disable=SC2154 # forwarding.sh and proxy.sh set the variables
# The rules of a forwarding for iptables 1.4.21 and newer, in two chains of the mangle table. They mirror those of nft.sh,
# and forwarding.sh describes the functions.
: "${port?}" "${reserved_address?}" "${mark?}"

# A chain's name has at most 28 characters.
proxy_chain=pulumi_zk_${port}_proxy mark_chain=pulumi_zk_${port}_mark

mangle() { "$family" -w -t mangle "$@"; }
# for_each_family FUNCTION sets `family` and `listing`, and stops at the first failure.
for_each_family() {
  for family in iptables ip6tables; do
    [ "$family" = iptables ] || { grep -qs . /proc/net/if_inet6 && command -v ip6tables >/dev/null; } || continue
    listing=$(mangle -S) && "$1" || return 1
  done
}
is_listed() { case "$listing " in *"$1"[!_[:alnum:]]*) ;; *) return 1 ;; esac; }
# delete_jumps BUILT_IN_CHAIN OUR_CHAIN
delete_jumps() { for _ in $(echo "$listing" | grep -x -e "-A $1 -j $2" | tr -d ' '); do mangle -D "$1" -j "$2" || return 1; done; }
# Prints the endpoints of this family. Without ip6tables, the IPv6 ones are not diverted.
list_family_endpoints() {
  for endpoint in $endpoints; do
    case $family$endpoint in ip6tables*:*) [ -z "$proxy_port6" ] || echo "$endpoint" ;; *:* | ip6tables*) ;; *) echo "$endpoint" ;; esac
  done
}
print_proxy_options() {
  if [ "$family" = iptables ]; then echo "--on-port $proxy_port --on-ip 127.80.90.76"; else echo "--on-port $proxy_port6 --on-ip ::1"; fi
}

load_family() {
  for chain in "$proxy_chain" "$mark_chain"; do
    if is_listed "-N $chain"; then mangle -F "$chain"; else mangle -N "$chain"; fi || return 1
  done
  for endpoint in $(list_family_endpoints); do
    case ${endpoint%/*} in 0.0.0.0) set -- ! -d "$reserved_address" ;; ::) set -- ;; *) set -- -d "${endpoint%/*}" ;; esac
    # shellcheck disable=SC2046 # the options are a list of words
    mangle -A "$proxy_chain" -p tcp "$@" --dport "${endpoint#*/}" -m addrtype --dst-type LOCAL -j TPROXY $(print_proxy_options) || return 1
  done
  for pair in $pairs; do
    mangle -A "$mark_chain" -p tcp --dport "${pair%:*}" -m mark --mark 0 -m socket --transparent -j MARK --set-mark "$mark" || return 1
  done
  is_listed "-A INPUT -j $mark_chain" || mangle -A INPUT -j "$mark_chain"
}
is_family_intact() {
  is_listed "-A INPUT -j $mark_chain" && is_listed "-A $mark_chain" &&
    { [ -z "$(list_family_endpoints)" ] || is_listed "$(print_proxy_options)"; }
}
# TPROXY ends the traversal of PREROUTING, so the jump must follow the host's own rules, which may drop a client.
divert_family() {
  echo "$listing" | awk -v chain="$proxy_chain" '
    $2 == "PREROUTING" && $1 == "-A" { if ($4 == chain) is_last = 1; else if ($4 !~ /^pulumi_zk_/) is_last = 0 }
    END { exit !is_last }' || { mangle -A PREROUTING -j "$proxy_chain" && delete_jumps PREROUTING "$proxy_chain"; }
}
stop_diverting_family() { delete_jumps PREROUTING "$proxy_chain"; }
delete_family() {
  delete_jumps PREROUTING "$proxy_chain" && delete_jumps INPUT "$mark_chain" || return 1
  for chain in "$proxy_chain" "$mark_chain"; do
    ! is_listed "-N $chain" || { mangle -F "$chain" && mangle -X "$chain"; } || return 1
  done
}
print_family_status() {
  if is_listed "-A PREROUTING -j $proxy_chain"; then echo diverting
  elif is_listed "-N $proxy_chain" || is_listed "-N $mark_chain"; then echo idle
  else echo none
  fi
}

iptables_load_rules() { for_each_family load_family; }
iptables_print_status() { for_each_family print_family_status; }
iptables_is_intact() { for_each_family is_family_intact; }
iptables_divert() { for_each_family divert_family; }
iptables_stop_diverting() { for_each_family stop_diverting_family; }
iptables_delete_rules() { for_each_family delete_family; }
