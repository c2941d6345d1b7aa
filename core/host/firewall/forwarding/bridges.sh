# shellcheck shell=sh
# With br_netfilter, which Docker and Kubernetes load, the frames of a bridge pass the IP firewall's PREROUTING hook while
# they are still in the bridge. The kernel then forgets the socket that TPROXY has chosen. nft.sh has the remedy.

# The status of `read` is ignored, because dash reads byte by byte, and a sysctl's file ends after the first read.
is_enabled() { [ -e "$1" ] && { read -r setting <"$1" || :; [ "$setting" = 1 ]; }; }
# list_filtered_bridges TOOL… prints the bridges whose frames pass iptables or ip6tables.
list_filtered_bridges() {
  [ -d /proc/sys/net/bridge ] || return 0
  for bridge in $(ip -o link show type bridge | awk -F ': ' '{ print $2 }'); do
    for filter; do
      is_enabled "/proc/sys/net/bridge/bridge-nf-call-$filter" || is_enabled "/sys/class/net/$bridge/bridge/nf_call_$filter" || continue
      echo "$bridge"
      break
    done
  done
}
