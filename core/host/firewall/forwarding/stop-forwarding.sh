#!/bin/sh
# Stops forwarding new connections on $port, so that they reach the host's own server again. Prints nothing.
#
#   $keeps_connections   the forwarding's files   what happens
#   empty                exist                    the rules are switched off, and the proxy is killed, which ends its connections
#   set                  exist                    the rules are switched off. Only if that fails is the proxy killed too
#   empty                are gone                 rules that may be left over are switched off
#   set                  are gone                 nothing
#
# The caller that sets $keeps_connections runs in the write pause, where a search for leftover rules would take too long.
. ./forwarding.sh
: "${keeps_connections?}"

main() {
  if [ ! -e "$state" ]; then
    if [ -z "$keeps_connections" ]; then switch_off_leftover_rules; fi
  elif [ -n "$keeps_connections" ]; then
    with_lock switch_off_or_else_kill_proxy
  else
    with_lock switch_off_and_kill_proxy
  fi
}

# Our files are gone, but a saved firewall configuration may have brought our rules back at a reboot. A failure is ignored, because
# a broken firewall tool must not block a move by snapshot. The final verification reports it.
switch_off_leftover_rules() {
  for_each_tool stop_diverting || :
}

switch_off_or_else_kill_proxy() {
  if switch_off; then return 0; fi
  switch_off_and_kill_proxy
}

main
