# shellcheck shell=sh disable=SC2154 # forwarding.sh and iptables.sh set the variables
# Finds and removes the NAT with which 0.4.0 forwarded, on a host that has missed its clean-up or has saved its rules. It
# would take connections before the proxy does, and past the host's input rules. That release used the same unit and
# directories, and listed the interfaces whose settings it had changed in `$run/routes` and `$run/localnet`.
: "${port?}"

nat_chain=pulumi_zk_$port

# Only 0.4.0 records a destination without endpoints.
has_nat_keeper() { [ -e "$state/destination" ] && [ ! -e "$state/endpoints" ]; }
has_nat_table() { nft list table ip "$table" >/dev/null 2>&1; }
# Asks the mangle table, because listing the nat table would load its modules.
has_nat_chains() { iptables -w -t mangle -S "${nat_chain}_router" >/dev/null 2>&1; }
has_nat_rules() { has_nat_table || has_nat_chains; }

list_recorded_interfaces() { [ ! -e "$run/$1" ] || sort -u "$run/$1"; }
restore_routing() {
  conf=/proc/sys/net/ipv4/conf
  for name in $(list_recorded_interfaces routes); do
    # If routing has since been enabled for all interfaces, other software needs it.
    [ "$(cat "$conf/all/forwarding")" != 0 ] || [ ! -d "$conf/$name" ] || echo 0 >"$conf/$name/forwarding" || return 1
    for preference in 32760 32761; do while ip rule del pref "$preference" iif "$name" 2>/dev/null; do :; done; done
  done
  for name in $(list_recorded_interfaces localnet); do
    [ ! -d "$conf/$name" ] || echo 0 >"$conf/$name/route_localnet" || return 1
  done
}
delete_nat_chains() {
  for nat_table in nat mangle; do
    rules=$(iptables -w -t "$nat_table" -S) || return 1
    echo "$rules" | awk -v ours="^${nat_chain}_(dnat|snat|loopback|track|router)\$" '
      $1 == "-A" && $3 == "-j" && $4 ~ ours { print "-D", $2, "-j", $4 }
      $1 == "-N" && $2 ~ ours { chains = chains "-F " $2 "\n-X " $2 "\n" }
      END { printf "%s", chains }' | xargs -r -L 1 iptables -w -t "$nat_table" || return 1
  done
}
# Routing goes first, because these rules are what keeps the host from routing for others.
remove_nat() {
  restore_routing && { ! has_nat_table || nft delete table ip "$table"; } && { ! has_nat_chains || delete_nat_chains; }
}
