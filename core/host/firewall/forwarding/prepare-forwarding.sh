#!/bin/sh
# Prepares the forwarding of $port before the write pause, without forwarding anything yet. Records the destination, and the
# endpoints on which the server listens ($listening_on), if it does. The keeper then starts the proxy and loads the rules.
# Prints nothing. `DestinationParams` in index.ts describes the other parameters.
. ./forwarding.sh
: "${to_address?}" "${port_pairs?}" "${own_address?}" "${listening_on?}" "${limits?}" "${chosen_mark?}"

prepare() {
  if [ -n "$listening_on" ]; then write_state endpoints "$listening_on" || return 1; fi
  write_mark "$chosen_mark" || return 1
  write_limits "$limits" || return 1
  rm -f "$state/stopped" || return
  write_destination "$to_address" "$port_pairs" "$own_address" || return
  # The rules of a proxy that already runs get the new endpoints, unless they are in use.
  if has_proxy && [ ! -e "$state/on" ]; then load_rules_with_any_tool; fi
}

with_lock prepare
