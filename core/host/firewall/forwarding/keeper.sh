#!/bin/sh
# Stays on the host, and restores the forwarding within a second after a firewall reload or a reboot. Exits with 3 once
# the forwarding is being removed, or if another keeper runs.
. ./routing.sh

# shellcheck disable=SC2317 # called through with_lock
reconcile() {
  read_destination || return
  { firewall has_rules && [ -z "$(list_non_routing_interfaces)" ]; } || set_up_forwarding
  [ ! -e "$state/on" ] || firewall has_dnat || firewall add_dnat
}
[ -e "$state/destination" ] && make_run_directory && exec 7>>"$run/keeper" && flock -w 5 7 || exit 3
is_flushed=
while [ -e "$state/destination" ]; do
  with_lock reconcile 7>&-
  # The flush runs without the lock, so that a slow disk cannot delay a cutover.
  if [ ! -e "$state/on" ]; then is_flushed=; elif [ -z "$is_flushed" ]; then flush_paths "$state" 7>&- && is_flushed=yes; fi
  sleep 1 7>&-
done
exit 3
