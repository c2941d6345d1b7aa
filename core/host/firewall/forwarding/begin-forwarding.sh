#!/bin/sh
# Starts to forward, and records the destination for the keeper. Prints nothing.
. ./routing.sh
: "${to_address?}" "${port_pairs?}"

begin() {
  address=$(resolve_ipv4 "$to_address") && mkdir -p "$state" && echo "$address $port_pairs" >"$state/on" &&
    set_up_forwarding "$address" "$port_pairs"
}
with_lock begin
