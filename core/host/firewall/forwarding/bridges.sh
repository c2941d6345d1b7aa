# shellcheck shell=sh
# Finds the network bridges that interfere with forwarding.
#
# With br_netfilter, which Docker and Kubernetes load, the frames of a bridge pass the IP firewall's PREROUTING hook while
# they are still in the bridge. The kernel then forgets the socket that TPROXY has chosen. nft.sh has the remedy.
. ../../builtins.sh

# find_filtered_bridges TOOL…
# Sets $filtered_bridges to the bridges whose frames pass one of these tools: iptables or ip6tables.
find_filtered_bridges() {
  filtered_bridges=''
  if [ ! -d /proc/sys/net/bridge ]; then return 0; fi
  find_bridges /proc/sys/net/ipv4/conf/*
  for bridge in $bridges; do
    for filter; do
      # Filtering can be enabled for all bridges, or for one.
      if is_enabled "/proc/sys/net/bridge/bridge-nf-call-$filter" || is_enabled "/sys/class/net/$bridge/bridge/nf_call_$filter"; then
        filtered_bridges="$filtered_bridges $bridge"
        break
      fi
    done
  done
}

# find_bridges INTERFACE…
# Sets $bridges. The keeper asks every second, so ip runs only if the host's interfaces have changed.
bridges='' known_interfaces=''
find_bridges() {
  if [ "$*" = "$known_interfaces" ]; then return 0; fi
  bridges='' known_interfaces=''
  if bridge_links=$(ip -o link show type bridge); then known_interfaces=$*; fi
  split_lines "$bridge_links" add_bridges
}

# add_bridges LINE…
# Takes lines such as `3: docker0: <BROADCAST,…`.
add_bridges() {
  for bridge_link; do
    bridge_link=${bridge_link#*: }
    bridges="$bridges ${bridge_link%%: *}"
  done
}

# is_enabled SETTING_FILE
is_enabled() {
  [ -e "$1" ] || return 1
  # The status of `read` is ignored, because dash reads byte by byte, and a sysctl's file ends after the first read.
  read -r setting <"$1" || :
  [ "$setting" = 1 ]
}
