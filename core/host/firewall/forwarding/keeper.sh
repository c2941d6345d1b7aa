#!/bin/sh
# Stays on the host, and restores the forwarding within a second after a firewall reload or a reboot. Exits with 3 once
# the port is no longer to be forwarded, or if another keeper runs.
. ./routing.sh

# shellcheck disable=SC2317 # called through with_lock
reconcile() {
  read -r address pairs <"$state/on" &&
    { { has_dnat && [ -z "$(list_non_routing_interfaces)" ]; } || set_up_forwarding "$address" "$pairs"; }
}
[ -e "$state/on" ] && mkdir -p "$run" && exec 7>>"$run/keeper" && flock -w 5 7 || exit 3
while [ -e "$state/on" ]; do with_lock reconcile 7>&-; sleep 1 7>&-; done
exit 3
