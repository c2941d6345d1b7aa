# shellcheck shell=sh
# Keeps the forwarding of a port in the state that is wanted. All scripts in this folder include this file, and through it the rest.
#
# A forwarding has four parts: a proxy process, firewall rules that divert connections to the proxy, files that say what is
# wanted (switches.sh), and the keeper, a background process that calls `reconcile` every second.
#
# The rules are loaded with nft or with iptables, and whichever has worked is the host's chosen tool. `firewall OPERATION` runs an
# operation with that tool (firewall.sh). Loaded rules are either diverting, or idle: they then divert nothing, and a cutover only
# has to switch them on.
. ./paths-and-locks.sh
. ./switches.sh
. ./settings.sh
. ./proxy.sh
. ./firewall.sh
. ./take-down.sh

# Makes the proxy and the rules match the files. Fails if no destination is recorded. Call it through `with_lock`.
reconcile() {
  read_settings || return 1
  publish_limits
  if is_proxy_forbidden; then
    reconcile_without_proxy
    return
  fi
  start_proxy || return 1
  if is_switched_on; then ensure_diverting_rules; else ensure_idle_rules; fi
}

# A forwarding whose proxy is forbidden is normally switched off. If it is still on, stopping it was interrupted or has failed. The
# rules follow the file `on` even then, so that the host keeps counting as forwarded until the stop is repeated.
reconcile_without_proxy() {
  if is_switched_on; then firewall divert; else firewall stop_diverting; fi
}

ensure_diverting_rules() {
  if has_chosen_tool; then
    firewall repair_and_divert
  else
    # No rules have been loaded since the host has booted. New rules are idle, so they can be switched on without a look at them.
    load_rules_with_any_tool || return 1
    firewall divert_quickly
  fi
}

ensure_idle_rules() {
  if firewall is_intact_and_idle; then return 0; fi
  if ! firewall is_intact; then load_rules_with_any_tool || return 1; fi
  firewall stop_diverting
}

# clear_early_forwarding PORT_PAIRS
# Makes way for new settings. A keeper goes on running the code of the release that installed it, and one from before the file
# `limits` (0.3.0 to 0.5.0) would ignore or fight them. NAT rules would take the connections before the proxy does. So both are
# removed, which ends their connections, and only the forwarded endpoints are carried over. Takes the lock itself.
clear_early_forwarding() {
  if ! has_early_keeper && ! has_nat_rules; then return 0; fi
  early_endpoints=$(print_early_endpoints "$1") || return 1
  remove_forwarding_and_keeper || return 1
  if [ -n "$early_endpoints" ]; then with_lock write_state endpoints "$early_endpoints"; fi
}

has_early_keeper() {
  [ -e "$state/keeper" ] && [ ! -e "$state/limits" ]
}

# print_early_endpoints PORT_PAIRS
# NAT has forwarded every IPv4 address of the host, and clients may depend on any of them.
print_early_endpoints() {
  if [ -e "$state/endpoints" ]; then
    cat "$state/endpoints"
  elif is_switched_on; then
    for pair in $1; do printf '0.0.0.0/%s ' "${pair%:*}"; done
  fi
}
