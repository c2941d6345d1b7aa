#!/bin/sh
# Prints `bridged=ADDRESS BRIDGE` for each argument that this host reaches through a bridge whose frames pass the IP
# firewall (br_netfilter). The kernel forgets the socket that TPROXY has chosen for such a frame.
PATH=$PATH:/usr/sbin:/sbin

is_enabled() { grep -qsx 1 "$1"; }
[ -d /proc/sys/net/bridge ] && bridges=$(ip -o link show type bridge | awk -F ': ' '{ print $2 }') && [ -n "$bridges" ] || exit 0
for peer; do
  address=$(getent ahosts "$peer" | awk 'NR == 1 { print $1 }')
  route=$(ip -o route get "${address:-$peer}" 2>/dev/null) || continue
  device=${route#* dev } device=${device%% *}
  echo "$bridges" | grep -qxF "$device" || continue
  case ${address:-$peer} in *:*) tool=ip6tables ;; *) tool=iptables ;; esac
  if is_enabled "/proc/sys/net/bridge/bridge-nf-call-$tool" || is_enabled "/sys/class/net/$device/bridge/nf_call_$tool"; then
    echo "bridged=$peer $device"
  fi
done
