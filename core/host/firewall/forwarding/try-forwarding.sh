#!/bin/sh
# Forwards one port of 127.0.0.1 until standard input ends or is silent for 30 s. The first line of output is `ready`,
# `blocked REASON` if the rules are in place but the proxy cannot connect to the destination, or another failure.
. ./forwarding.sh
: "${to_address?}" "${port_pairs?}" "${own_address?}" "${limits?}" "${chosen_mark?}"

trap '' HUP PIPE TERM
# An earlier trial leaves `stopped` behind if its removal fails.
begin() {
  rm -f "$state/stopped" && write_mark "$chosen_mark" && write_limits "$limits" &&
    write_destination "$to_address" "$port_pairs" "$own_address" && touch "$state/on" && reconcile
}
if failure=$(with_lock begin 2>&1) && read_destination && failure=$(run_proxy_program dial "$address" "${port_pairs#*:}" 2>&1)
then if [ -z "$failure" ]; then echo ready; else echo "blocked $failure"; fi
else echo "${failure:-no reason given}"
fi
while [ -n "$(timeout 30 head -c 1)" ]; do :; done
# A broken firewall tool fails the removal, but has not loaded any rules either.
with_lock remove_forwarding || { [ ! -e "$run/tool" ] && rm -rf "$state" "$run"; }
