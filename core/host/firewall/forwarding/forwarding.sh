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
  if ! firewall is_intact; then load_rules_with_any_tool || return 1; fi
  firewall stop_diverting
}
