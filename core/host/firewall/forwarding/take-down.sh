# shellcheck shell=sh
# Takes the forwarding of a port down. A forwarding has a proxy, firewall rules that divert connections to the proxy, files in $state,
# and the keeper, a background process that repairs the rest. There are four levels, each of which includes the level before it:
#
#   function                       what it ends                       what remains
#   switch_off                     the diverting of new connections   established connections, proxy, rules, files, keeper
#   switch_off_and_kill_proxy      the proxy, and its connections     rules that divert nothing, files, keeper
#   remove_forwarding              the rules and the files            the keeper's systemd unit, if there is one
#   remove_forwarding_and_keeper   the keeper                         nothing
#
# Call the last function directly, and the others through `with_lock`. They use `for_each_tool`, which runs an operation with both
# nft and iptables, because a saved firewall configuration may have brought back our rules in either.
. ../../flush.sh
. ./paths-and-locks.sh
. ./switches.sh
. ./proxy.sh
. ./firewall.sh

switch_off() {
  if is_switched_on; then
    rm "$state/on" || return 1
    flush_paths "$state" || return 1
  fi
  for_each_tool stop_diverting
}

# Kills the proxy even if switching off fails. Succeeds if the proxy is gone and clients reach the host's own server again.
switch_off_and_kill_proxy() {
  # This file keeps the keeper from starting another proxy.
  if [ -d "$state" ]; then touch "$state/stopped"; fi
  if switch_off; then
    stop_proxy
  else
    stop_proxy && is_leftover_diversion_harmless
  fi
}

# Decides whether clients reach the host's own server although the rules could not be switched off. Once the proxy is gone, the rule of
# nftables passes packets on to that server, whereas the rule of iptables drops them. In either case `on` must be gone,
# or the forwarding would still count as switched on. NAT rules, which have no file `endpoints`, divert without a proxy.
is_leftover_diversion_harmless() {
  ! is_switched_on && is_chosen_tool nft && [ -e "$state/endpoints" ]
}

remove_forwarding() {
  switch_off_and_kill_proxy || return
  restore_routing || return
  for_each_tool delete_rules || return
  rm -rf "$run" || return
  if [ -d "$state" ]; then rm -rf "$state" && flush_paths "$state_folder"; fi
}

# The keeper needs the lock to finish its round and exit, so the lock is released between the first and the last step.
remove_forwarding_and_keeper() {
  with_lock switch_off_and_kill_proxy || return 1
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
