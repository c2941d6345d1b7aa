#!/bin/sh
# Records the destination, and the endpoints on which the server listens, if it does. The keeper then starts the proxy
# and loads the rules. Prints nothing.
. ./forwarding.sh
: "${to_address?}" "${port_pairs?}" "${own_address?}" "${listening_on?}" "${limits?}" "${chosen_mark?}"

prepare() {
  [ -z "$listening_on" ] || write_state endpoints "$listening_on" || return 1
  write_mark "$chosen_mark" && write_limits "$limits" || return 1
  rm -f "$state/stopped" && write_destination "$to_address" "$port_pairs" "$own_address" &&
    { ! has_proxy || [ -e "$state/on" ] || load_rules; }
}
with_lock prepare
