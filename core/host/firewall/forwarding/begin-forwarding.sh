#!/bin/sh
# Starts to forward new connections. Prints nothing. After the preparation, this only adds one rule, and the keeper
# flushes the files to disk. If the preparation is missing or was lost, it is done here.
# With $keeps_destination, a recorded destination is not resolved again.
. ./forwarding.sh
: "${to_address?}" "${port_pairs?}" "${own_address?}" "${keeps_destination?}" "${limits?}" "${chosen_mark?}"

# Clients are waiting, so prepared rules are not inspected first. The keeper repairs them if they are damaged.
begin_prepared() {
  [ -n "$keeps_destination" ] && [ -e "$state/destination" ] && [ ! -e "$state/on" ] && [ ! -e "$state/stopped" ] &&
    true >"$state/on" && firewall divert 2>/dev/null
}
begin() {
  ! begin_prepared || return 0
  { [ -e "$state/destination" ] || write_mark "$chosen_mark"; } && write_limits "$limits" || return 1
  { [ -n "$keeps_destination" ] && read_destination; } || write_destination "$to_address" "$port_pairs" "$own_address" || return 1
  { [ ! -e "$state/stopped" ] || rm "$state/stopped"; } && true >"$state/on" && reconcile
}
with_lock begin
