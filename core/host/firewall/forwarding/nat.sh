# shellcheck shell=sh disable=SC2154 # nft.sh sets `table`
# Finds, stops and deletes the NAT rules with which releases 0.3.0 and 0.4.0 forwarded, without a proxy. Their keeper has the
# same unit, directories and locks as ours, and obeys the file `on` too. So such a forwarding is left running for as long as it
# works, and is taken down like any other.
#
# The rules are an nftables table of the family `ip`, or chains in the tables `nat` and `mangle` of iptables. `for_each_tool`
# calls the TOOL_nat_OPERATION functions together with those for the proxy's rules, which also report a broken tool.
. ./paths-and-locks.sh
. ./nft.sh

nat_chain=pulumi_zk_$port

has_nat_rules() {
  has_nat_table || has_nat_chains
}

has_nat_table() {
  nft list chain ip "$table" send_on >/dev/null 2>&1
}

# Asks the mangle table, because listing the nat table would load its kernel modules.
has_nat_chains() {
  iptables -w -t mangle -S "${nat_chain}_router" >/dev/null 2>&1
}

nft_nat_print_status() {
  if has_nat_table; then nft list chain ip "$table" send_on | print_nat_status; fi
}

iptables_nat_print_status() {
  if has_nat_chains; then iptables -w -t nat -S "${nat_chain}_dnat" | print_nat_status; fi
}

# Reads the chain that rewrites the destination of new connections.
print_nat_status() {
  if grep -q -e ' dnat to ' -e ' -j DNAT '; then echo diverting; else echo idle; fi
}

nft_nat_stop_diverting() {
  if has_nat_table; then nft flush chain ip "$table" send_on; fi
}

iptables_nat_stop_diverting() {
  if [ "$(iptables_nat_print_status)" = diverting ]; then iptables -w -t nat -F "${nat_chain}_dnat"; fi
}

nft_nat_delete_rules() {
  if has_nat_table; then nft delete table ip "$table"; fi
}

# The mangle table comes last, so that `has_nat_chains` still finds a deletion that was interrupted.
iptables_nat_delete_rules() {
  if ! has_nat_chains; then return 0; fi
  delete_nat_chains nat snat dnat && delete_nat_chains mangle loopback track router
}

# delete_nat_chains TABLE SUFFIX…
delete_nat_chains() {
  nat_table=$1
  shift
  nat_rules=$(iptables -w -t "$nat_table" -S) || return 1
  for suffix; do
    echo "$nat_rules" | awk -v chain="${nat_chain}_$suffix" '
      $1 == "-A" && $3 == "-j" && $4 == chain { print "-D", $2, "-j", chain }
      $1 == "-N" && $2 == chain { exists = 1 }
      END { if (exists) print "-F " chain "\n-X " chain }' |
      xargs -r -L 1 iptables -w -t "$nat_table" || return 1
  done
}

# NAT needs a host that routes. `$run/routes` and `$run/localnet` list the interfaces whose settings were changed for that.
# Call this before the rules are deleted, because they are what keeps the host from routing for others.
restore_routing() {
  conf=/proc/sys/net/ipv4/conf
  for interface in $(list_changed_interfaces routes); do
    # If routing has since been enabled for all interfaces, other software needs it.
    if [ "$(cat "$conf/all/forwarding")" = 0 ]; then reset_interface "$interface" forwarding || return 1; fi
    for preference in 32760 32761; do
      while ip rule del pref "$preference" iif "$interface" 2>/dev/null; do :; done
    done
  done
  for interface in $(list_changed_interfaces localnet); do reset_interface "$interface" route_localnet || return 1; done
}

# list_changed_interfaces routes|localnet
list_changed_interfaces() {
  if [ -e "$run/$1" ]; then sort -u "$run/$1"; fi
}

# reset_interface INTERFACE SETTING
reset_interface() {
  if [ -d "$conf/$1" ]; then echo 0 >"$conf/$1/$2"; fi
}
