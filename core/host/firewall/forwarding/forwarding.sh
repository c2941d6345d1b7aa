# shellcheck shell=sh
# Starts, repairs and removes the forwarding of a port. All scripts in this folder include this file.
#
# A forwarding has four parts: a proxy process, firewall rules that divert connections to the proxy, files that say what is
# wanted, and the keeper, a background process that calls `reconcile` every second. Two empty files in the directory
# $state are the switches: `on` asks for new connections to be diverted, and `stopped` forbids the proxy to run.
#
# A forwarding is taken down in four levels, each of which includes the level before it:
#
#   function             what it ends                           what remains
#   turn_off             the diverting of new connections       established connections, proxy, rules, files, keeper
#   stop_forwarding      the proxy, and so its connections      rules that divert nothing, files, keeper
#   remove_forwarding    the rules and the files                the keeper's systemd unit, if there is one
#   remove_with_keeper   the keeper                             nothing
#
# Call `remove_with_keeper` directly, and the other functions through `with_lock`.
. ../../flush.sh
. ./paths-and-locks.sh
. ./settings.sh
. ./proxy.sh
. ./firewall.sh

# Makes the proxy and the rules match the files. Fails if no destination is recorded.
reconcile() {
  read_settings || return 1
  publish_limits
  if [ -e "$state/stopped" ]; then
    reconcile_without_proxy
    return
  fi
  start_proxy || return 1
  if [ -e "$state/on" ]; then ensure_diverting_rules; else ensure_idle_rules; fi
}

# `on` exists beside `stopped` only if `stop_forwarding` has not got to its end.
reconcile_without_proxy() {
  if [ -e "$state/on" ]; then firewall divert; else firewall stop_diverting; fi
}

ensure_diverting_rules() {
  if has_chosen_tool; then
    firewall repair_and_divert
  else
    load_rules_with_any_tool || return 1
    firewall divert_quickly
  fi
}

# Idle rules are loaded and divert nothing, so that a cutover only has to switch them on.
ensure_idle_rules() {
  if ! firewall is_intact; then load_rules_with_any_tool || return 1; fi
  firewall stop_diverting
}

turn_off() {
  if [ -e "$state/on" ]; then
    rm "$state/on" || return 1
    flush_paths "$state" || return 1
  fi
  for_each_tool stop_diverting
}

stop_forwarding() {
  if [ -d "$state" ]; then touch "$state/stopped"; fi
  turn_off
  turn_off_status=$?
  stop_proxy || return
  [ "$turn_off_status" = 0 ] || is_leftover_diversion_harmless
}

# Decides whether clients reach the host's own server although `turn_off` has failed. Once the proxy is gone, the rule of
# nftables passes packets on to that server, whereas the rule of iptables drops them. In either case `on` must be gone,
# or the forwarding would still count as switched on.
is_leftover_diversion_harmless() {
  [ ! -e "$state/on" ] && is_chosen_tool nft
}

remove_forwarding() {
  stop_forwarding || return
  for_each_tool delete_rules || return
  rm -rf "$run" || return
  if [ -d "$state" ]; then rm -rf "$state" && flush_paths "$state_folder"; fi
}

# The keeper needs the lock to finish its round and exit, so the lock is released between the first and the last step.
remove_with_keeper() {
  with_lock stop_forwarding || return 1
  # The keeper exits when this file is gone.
  rm -f "$state/destination" || return 1
  if [ -e "$unit_file" ]; then remove_keeper_unit || return 1; fi
  wait_for_keeper_to_exit
  with_lock remove_forwarding
}

remove_keeper_unit() {
  systemctl stop "$unit" &&
    systemctl disable --quiet "$unit" &&
    rm "$unit_file" &&
    systemctl daemon-reload &&
    flush_paths "${unit_file%/*}"
}

# The keeper holds a lock on this file for as long as it runs.
wait_for_keeper_to_exit() {
  if [ -e "$run/keeper" ]; then flock -w 10 "$run/keeper" true; fi
}
