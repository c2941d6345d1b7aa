# shellcheck shell=sh disable=SC2154 # forwarding.sh and proxy.sh set the variables
# The rules of a forwarding as an nftables table. forwarding.sh describes the functions.
#
# The table is rendered on the host, because the keeper has to rebuild it alone, for the ports of a new proxy.
# No chain may be named like a keyword of any version, such as `count` in 0.9.8.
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

# The diversion runs after the host's own NAT, and the mark is set just before our rules that close a port.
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
  case $listing in "") echo none ;; *"jump to_proxy"*) echo diverting ;; *) echo idle ;; esac
}
nft_is_intact() {
  listing=$(list_nft_table) || return 1
  case $listing in *":$proxy_port"[!0-9]*"socket transparent"* | *"]:$proxy_port6"[!0-9]*"socket transparent"*) ;; *) return 1 ;; esac
}
# Reuses the listing of `is_intact`, if that has run.
nft_divert() {
  case $listing in *"jump to_proxy"*) ;; *) nft add rule inet "$table" prerouting jump to_proxy ;; esac
}
nft_stop_diverting() {
  status=$(nft_print_status) && { [ "$status" != diverting ] || nft flush chain inet "$table" prerouting; }
}
nft_delete_rules() { status=$(nft_print_status) && { [ "$status" = none ] || nft delete table inet "$table"; }; }
