#!/bin/sh
# A trial, which shows before a move that this host can forward. It forwards one port of 127.0.0.1 until standard input ends or
# is silent for 30 s, and then removes everything. `DestinationParams` in index.ts describes the parameters.
#
# The first line of output is `ready`, `blocked REASON` if the rules are in place but the proxy cannot connect to the
# destination, or another failure.
. ./forwarding.sh
: "${to_address?}" "${port_pairs?}" "${own_address?}" "${limits?}" "${chosen_mark?}"

# The removal must also run if the connection is lost.
trap '' HUP PIPE TERM

begin() {
  # An earlier trial leaves `stopped` behind if its removal fails.
  rm -f "$state/stopped" &&
    write_mark "$chosen_mark" &&
    write_limits "$limits" &&
    write_destination "$to_address" "$port_pairs" "$own_address" &&
    touch "$state/on" &&
    reconcile
}

# Sets the forwarding up, dials the destination, and prints the first line of output.
run_trial() {
  if ! failure=$(with_lock begin 2>&1) || ! read_settings; then
    echo "${failure:-no reason given}"
  elif ! failure=$(run_proxy_program dial "$address" "${port_pairs#*:}" 2>&1); then
    echo "${failure:-no reason given}"
  elif [ -n "$failure" ]; then
    # `dial` succeeds even if it cannot connect, and then prints why.
    echo "blocked $failure"
  else
    echo ready
  fi
}

run_trial

# The caller sends a heartbeat for as long as it needs the trial.
while [ -n "$(timeout 30 head -c 1)" ]; do :; done

if ! with_lock remove_forwarding; then
  # A broken firewall tool fails the removal. Unless it is recorded as the tool in use, it has not loaded any rules either.
  if has_chosen_tool; then exit 1; fi
  rm -rf "$state" "$run"
fi
