#!/bin/sh
# Starts to forward new connections on $port to another server. Prints nothing. There are two callers:
# - The commit of a cutover sets $keeps_destination. Writes are paused, so it uses the destination that
#   prepare-forwarding.sh has recorded, without resolving its name again. Normally it only has to switch the rules on.
# - A redirection leaves $keeps_destination empty. It records $to_address in place of any earlier destination.
#
# Whatever is missing is set up here. `DestinationParams` in index.ts describes the other parameters.
# The files in $state are the settings, and two switches: `on` asks for new connections to be diverted, and `stopped`
# forbids the proxy to run.
. ./forwarding.sh
: "${to_address?}" "${port_pairs?}" "${own_address?}" "${keeps_destination?}" "${limits?}" "${chosen_mark?}"

begin() {
  if [ -n "$keeps_destination" ] && is_prepared_and_idle && begin_quickly; then return 0; fi
  set_up_and_begin
}

# A destination is recorded, and the forwarding has been neither switched on nor stopped since.
is_prepared_and_idle() {
  [ -e "$state/destination" ] && [ ! -e "$state/on" ] && [ ! -e "$state/stopped" ]
}

# Clients are waiting, so `on` is not flushed to disk, and the rules are not checked for damage. The background process that
# maintains the forwarding (keeper.sh) does both within a second.
begin_quickly() {
  true >"$state/on" && firewall divert_quickly 2>/dev/null
}

set_up_and_begin() {
  # An existing forwarding keeps its mark, because a new mark would stop its proxy.
  if [ ! -e "$state/destination" ]; then write_mark "$chosen_mark" || return 1; fi
  write_limits "$limits" || return 1
  ensure_destination || return 1
  if [ -e "$state/stopped" ]; then rm "$state/stopped" || return 1; fi
  # `reconcile` starts the proxy and loads the rules if necessary, and makes them divert.
  true >"$state/on" && reconcile
}

ensure_destination() {
  if [ -n "$keeps_destination" ] && read_settings; then return 0; fi
  write_destination "$to_address" "$port_pairs" "$own_address"
}

with_lock begin
