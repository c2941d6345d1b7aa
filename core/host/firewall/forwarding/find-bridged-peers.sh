#!/bin/sh
# Finds the clients whose connections this host could not forward. Prints `bridged=PEER BRIDGE` for each name or address in "$@"
# that the host reaches through a filtered bridge (see bridges.sh), unless it can forward with nftables, which handles those.
. ./bridges.sh
PATH=$PATH:/usr/sbin:/sbin

# `-c` only checks the rules.
can_divert_with_nft() {
  nft -f - -c 2>/dev/null <<RULES
table inet pulumi_zookeeper_forward_probe {
  chain to_proxy {
    tcp dport 1 socket transparent 1 tproxy ip to 127.0.0.1:1
  }
}
RULES
}

find_filtered_bridges iptables ip6tables
if [ -z "$filtered_bridges" ] || can_divert_with_nft; then exit 0; fi

for peer; do
  address=$(getent ahosts "$peer" | awk 'NR == 1 { print $1 }')
  address=${address:-$peer}
  # For example `172.17.0.2 dev docker0 src 172.17.0.1 …`.
  route=$(ip -o route get "$address" 2>/dev/null) || continue
  device=${route#* dev }
  device=${device%% *}
  case $address in
    *:*) tool=ip6tables ;;
    *) tool=iptables ;;
  esac
  find_filtered_bridges "$tool"
  case "$filtered_bridges " in *" $device "*) echo "bridged=$peer $device" ;; esac
done
