# shellcheck shell=sh
# Sets up and removes the forwarding of a port: its firewall rules, its routing and its files.
#
# Two files survive a reboot. `$state/destination` holds the destination address and the port pairs, from the preparation
# until the removal. `$state/on` exists while new connections are to be forwarded. `$run/routes` and `$run/localnet` list
# the interfaces on which we enabled `forwarding` and `route_localnet`, and `$run/tool` names the tool that has the rules.
#
# `firewall FUNCTION` calls one of these in nft.sh or iptables.sh:
# - `load_rules ROUTING_INTERFACES LOCALNET_INTERFACES` replaces all rules, but leaves out the DNAT.
# - `add_dnat` and `flush_dnat` begin and stop forwarding new connections.
# - `has_rules`, `has_dnat` and `delete_rules`.
# - `list_clients` prints `client=ADDRESS [. PORT] expires DURATION`, as nftables lists the elements of a set.
. ../../flush.sh
. ./nft.sh
. ./iptables.sh
: "${port?}" "${state_folder?}"

PATH=$PATH:/usr/sbin:/sbin
state=$state_folder/forward-$port run=/run/pulumi-zookeeper/forward-$port conf=/proc/sys/net/ipv4/conf
unit=pulumi-zookeeper-forward-$port.service
# shellcheck disable=SC2034 # used by the scripts that include this file
unit_file=/etc/systemd/system/$unit

# The directory is private, because anyone who can open a lock file can hold the lock.
make_run_directory() { mkdir -p -m 0700 "$run"; }
with_lock() { make_run_directory && { flock 8 && "$@"; } 8>>"$run/lock"; }
has_keeper() { [ -e "$run/keeper" ] && ! flock -n "$run/keeper" true; }
# The status of `read` is ignored: dash reads byte by byte, and these files end after the first read.
is_zero() { value=; read -r value <"$1"; [ "$value" = 0 ]; }
resolve_ipv4() {
  case $1 in *[!0-9.]*) getent ahostsv4 "$1" | awk 'NR == 1 { print $1 }' ;; *) echo "$1" ;; esac | grep . ||
    { echo "$1 has no IPv4 address" >&2; return 1; }
}
# shellcheck disable=SC2034 # `pairs` is used by nft.sh and iptables.sh
read_destination() { [ -e "$state/destination" ] && read -r address pairs <"$state/destination"; }
# write_destination HOST PAIRS
write_destination() {
  address=$(resolve_ipv4 "$1") && mkdir -p "$state" && echo "$address $2" >"$state/.destination" &&
    mv "$state/.destination" "$state/destination" && read_destination
}

firewall() {
  [ -e "$run/tool" ] && read -r tool <"$run/tool" || return 1
  firewall_function=${tool}_$1
  shift
  "$firewall_function" "$@"
}
# Prints the installed tools, the preferred one first. Before Linux 4.18, the NAT of nftables has no effect on a host
# that also has the NAT of iptables.
list_tools() {
  case $(uname -r) in [23].* | 4.[0-9].* | 4.1[0-7].*) set -- iptables nft ;; *) set -- nft iptables ;; esac
  for tool; do ! command -v "$tool" >/dev/null || echo "$tool"; done
}
# Loads the rules with the first tool that can. Once there are rules, their tool is kept.
load_rules() {
  [ ! -e "$run/tool" ] || { firewall load_rules "$@"; return; }
  failures=
  for candidate in $(list_tools); do
    echo "$candidate" >"$run/tool" || return 1
    failure=$(firewall load_rules "$@" 2>&1) && return
    failures="$failures${failures:+; }$candidate: $(echo "$failure" | head -n 1)"
    firewall delete_rules >/dev/null 2>&1
    rm "$run/tool"
  done
  echo "${failures:-neither nft nor iptables}" >&2
  return 1
}

list_non_routing_interfaces() {
  for setting in "$conf"/*/forwarding; do
    name=${setting%/*} name=${name##*/}
    case $name in all | default | lo) ;; *) ! is_zero "$setting" || echo "$name" ;; esac
  done
}
# record_interfaces LIST NAMES adds the names to the list, and prints the whole list.
record_interfaces() { [ -z "$2" ] || echo "$2" >>"$run/$1"; [ ! -e "$run/$1" ] || sort -u "$run/$1"; }
# add_routing_rule INTERFACE PREFERENCE SELECTOR ACTION. Older kernels would add the same rule twice.
add_routing_rule() {
  # shellcheck disable=SC2086 # the selector and the action are lists of words
  ip rule show | grep "^$2:" | grep -qF "$3 iif $1 " || ip rule add iif "$1" pref "$2" $3 $4
}

# Prepares everything for `address` and `pairs`, and forwards if `$state/on` exists.
set_up_forwarding() {
  route=$(ip -o route get "$address") || return 1
  device=${route#* dev } device=${device%% *}
  routes=$(record_interfaces routes "$(list_non_routing_interfaces)")
  localnet=$(record_interfaces localnet "$(! is_zero "$conf/$device/route_localnet" || echo "$device")")
  load_rules "$routes" "$localnet" || return 1
  for name in $routes; do
    [ -d "$conf/$name" ] || continue
    add_routing_rule "$name" 32760 "to $address" "lookup main" && add_routing_rule "$name" 32760 "from $address" "lookup main" &&
      add_routing_rule "$name" 32761 "" prohibit && echo 1 >"$conf/$name/forwarding" || return 1
  done
  for name in $localnet; do [ ! -d "$conf/$name" ] || echo 1 >"$conf/$name/route_localnet" || return 1; done
  [ ! -e "$state/on" ] || firewall add_dnat
}
stop_forwarding() {
  [ ! -e "$state/on" ] || { rm "$state/on" && flush_paths "$state"; } || return 1
  [ ! -e "$run/tool" ] || firewall flush_dnat
}
remove_forwarding() {
  stop_forwarding || return 1
  routes=$(record_interfaces routes "")
  # If routing has since been enabled for all interfaces, other software needs it, so it stays enabled.
  for name in $routes; do ! is_zero "$conf/all/forwarding" || [ ! -d "$conf/$name" ] || echo 0 >"$conf/$name/forwarding"; done
  for name in $(record_interfaces localnet ""); do [ ! -d "$conf/$name" ] || echo 0 >"$conf/$name/route_localnet"; done
  for name in $routes; do
    for preference in 32760 32761; do while ip rule del pref "$preference" iif "$name" 2>/dev/null; do :; done; done
  done
  [ ! -e "$run/tool" ] || firewall delete_rules || return 1
  rm -rf "$state" "$run"
}
