# shellcheck shell=sh
# The nftables table of a forwarding. routing.sh reaches the firewall only through `load_rules`, `has_rules`, `has_dnat`,
# `flush_dnat`, `delete_rules` and `list_clients`.
#
# The table is rendered on the host, because the keeper has to rebuild it alone, for the interfaces that exist by then.
: "${port?}" "${reserved_address?}" "${connection_ttl_seconds?}" "${address_ttl_seconds?}"

table=pulumi_zookeeper_forward_$port

for_each_interface() { for name in $1; do echo "iifname \"$name\" $2"; done; }
for_each_pair() {
  for pair in $pairs; do
    from=${pair%:*} to=${pair#*:} forwarded="ip daddr $address tcp dport ${pair#*:} ct status dnat ct original proto-dst ${pair%:*}"
    "$1"
  done
}
print_dnat() { echo "ip daddr != $reserved_address tcp dport $from tcp flags & (syn | ack) == syn fib daddr type local dnat to $address:$to"; }
print_masquerade() { echo "$forwarded masquerade"; }
# A request begins with a zero byte, or with 23 in TLS, and a four-letter word does not. The TCP header before it has
# either time stamps or no options.
print_tracking() { for byte in 0 23; do printf '%s\n' "$forwarded tcp doff 8 @th,256,8 $byte jump remember" "$forwarded tcp doff 5 @th,160,8 $byte jump remember"; done; }

# load_rules ADDRESS PAIRS ROUTING_INTERFACES LOCALNET_INTERFACES replaces the table in one transaction.
load_rules() {
  address=$1 pairs=$2
  nft -f - <<EOF
table ip $table
delete table ip $table
table ip $table {
  set connections { type ipv4_addr . inet_service; flags dynamic, timeout; timeout ${connection_ttl_seconds}s; size 65535; }
  set addresses { type ipv4_addr; flags dynamic, timeout; timeout ${address_ttl_seconds}s; size 65535; }
  chain send_on {
    $(for_each_pair print_dnat)
  }
  chain prerouting { type nat hook prerouting priority -110; jump send_on; }
  chain output { type nat hook output priority -110; jump send_on; }
  chain input { type nat hook input priority 100; }
  chain postrouting {
    type nat hook postrouting priority 90
    $(for_each_pair print_masquerade)
  }
  chain remember { update @connections { ip saddr . tcp sport }; update @addresses { ip saddr }; }
  chain count {
    type filter hook postrouting priority 0
    $(for_each_pair print_tracking)
  }
  chain no_router {
    type filter hook forward priority -10
    # Accepts any port, because a trial may run beside a table that an interrupted rollback has left.
    meta l4proto tcp ct status dnat ip daddr $address accept
    meta l4proto tcp ct status dnat ip saddr $address accept
    $(for_each_interface "$3" drop)
  }
  chain no_loopback {
    type filter hook prerouting priority -300
    $(for_each_interface "$4" "ip daddr 127.0.0.0/8 drop")
    $(for_each_interface "$4" "ip saddr 127.0.0.0/8 drop")
  }
}
EOF
}
has_rules() { nft list chain ip "$table" send_on >/dev/null 2>&1; }
has_dnat() { nft list chain ip "$table" send_on 2>/dev/null | grep -q dnat; }
flush_dnat() { nft flush chain ip "$table" send_on; }
delete_rules() { nft delete table ip "$table"; }
list_clients() {
  for set in connections addresses; do
    listed=$(nft -n list set ip "$table" "$set") || return 1
    echo "$listed" | sed 's/[{}]/,/g' | tr , '\n' | sed -n "s/^[[:space:]]*\([0-9].* expires .*\)/client=\1/p"
  done
}
