# shellcheck shell=sh disable=SC2154 # forwarding.sh and proxy.sh set the variables
# The rules of a forwarding as an nftables table. forwarding.sh describes the functions.
#
# The table is rendered on the host, because the keeper has to rebuild it alone, for the ports of a new proxy.
# No chain may be named like a keyword of any version, such as `count` in 0.9.8.
. ./bridges.sh
: "${port?}" "${reserved_address?}" "${mark?}"

table=pulumi_zookeeper_forward_$port

print_nft_diversions() {
  for endpoint in $endpoints; do
    case ${endpoint%/*} in
      0.0.0.0) match="ip daddr != $reserved_address" ;;
      ::) match="meta nfproto ipv6" ;;
      *:*) match="ip6 daddr ${endpoint%/*}" ;;
      *) match="ip daddr ${endpoint%/*}" ;;
    esac
    case $endpoint in
      *:*) [ -n "$proxy_port6" ] || continue; proxy="ip6 to [::1]:$proxy_port6" ;;
      *) proxy="ip to 127.80.90.76:$proxy_port" ;;
    esac
    echo "$match tcp dport ${endpoint#*/} fib daddr type local tproxy $proxy"
  done
}
print_nft_marks() {
  for pair in $pairs; do echo "tcp dport ${pair%:*} meta mark 0 socket transparent 1 meta mark set $mark"; done
}
print_nft_bridges() { for name in $(list_filtered_bridges iptables ip6tables); do echo "iifname \"$name\" goto to_proxy"; done; }

# The diversion runs after the host's own NAT, and the mark is set just before our rules that close a port.
#
# A packet from a filtered bridge has to be diverted again once it has left the bridge. br_netfilter then skips PREROUTING
# with a hook of the lowest priority (`ip_sabotage_in`). Of equal priorities the newest hook runs first, so `earliest`
# precedes that hook if the table is loaded after the bridge has appeared.
nft_load_rules() {
  listing=
  nft -f - <<RULES
table inet $table
delete table inet $table
table inet $table {
  chain to_proxy {
    $(print_nft_diversions)
  }
  chain prerouting {
    type filter hook prerouting priority 200
  }
  chain from_bridges {
    $(print_nft_bridges)
  }
  chain earliest {
    type filter hook prerouting priority -2147483648
  }
  chain input {
    type filter hook input priority -20
    $(print_nft_marks)
  }
}
RULES
}
# Prints nothing if there is no such table. The exit code of the first call cannot tell that from a failure of nft.
list_nft_table() {
  nft -n list table inet "$table" 2>/dev/null && return
  tables=$(nft list tables) || return 1
  ! echo "$tables" | grep -qx "table inet $table"
}
nft_print_status() {
  listing=$(list_nft_table) || return 1
  case $listing in "") echo none ;; *"jump to_proxy"* | *"jump from_bridges"*) echo diverting ;; *) echo idle ;; esac
}
nft_is_intact() {
  listing=$(list_nft_table) || return 1
  case $listing in *":$proxy_port"[!0-9]*"socket transparent"* | *"]:$proxy_port6"[!0-9]*"socket transparent"*) ;; *) return 1 ;; esac
  for name in $(list_filtered_bridges iptables ip6tables); do
    case $listing in *"iifname \"$name\""*) ;; *) return 1 ;; esac
  done
}
# Reuses the listing of `is_intact`, if that has run.
nft_divert() {
  jumps=
  case $listing in *"jump to_proxy"*) ;; *) jumps="add rule inet $table prerouting jump to_proxy;" ;; esac
  case $listing in *"jump from_bridges"*) ;; *) jumps="$jumps add rule inet $table earliest jump from_bridges" ;; esac
  [ -z "$jumps" ] || nft "$jumps"
}
nft_stop_diverting() {
  status=$(nft_print_status) || return 1
  [ "$status" != diverting ] || nft "flush chain inet $table prerouting; flush chain inet $table earliest"
}
nft_delete_rules() { status=$(nft_print_status) && { [ "$status" = none ] || nft delete table inet "$table"; }; }
