#!/bin/sh
# Prints `bridged=ADDRESS BRIDGE` for each argument that cannot be forwarded, because this host reaches it through a
# filtered bridge (see bridges.sh) and would have to forward with iptables.
. ./bridges.sh
PATH=$PATH:/usr/sbin:/sbin

can_divert_with_nft() {
  nft -f - -c 2>/dev/null <<RULES
table inet pulumi_zookeeper_forward_probe {
  chain to_proxy {
    tcp dport 1 socket transparent 1 tproxy ip to 127.0.0.1:1
  }
}
RULES
}

[ -n "$(list_filtered_bridges iptables ip6tables)" ] && ! can_divert_with_nft || exit 0
for peer; do
  address=$(getent ahosts "$peer" | awk 'NR == 1 { print $1 }')
  route=$(ip -o route get "${address:-$peer}" 2>/dev/null) || continue
  device=${route#* dev } device=${device%% *}
  case ${address:-$peer} in *:*) tool=ip6tables ;; *) tool=iptables ;; esac
  ! list_filtered_bridges "$tool" | grep -qxF "$device" || echo "bridged=$peer $device"
done
