#!/bin/sh
# Stops forwarding new connections on $port and, without $keeps_connections, ends the established ones. Prints nothing.
. ./forwarding.sh
: "${keeps_connections?}"

stop() {
  # If the diversion cannot be stopped alone, the proxy is stopped too.
  if [ -n "$keeps_connections" ] && turn_off; then return 0; fi
  stop_forwarding
}

if [ -e "$state" ]; then
  with_lock stop
elif [ -z "$keeps_connections" ]; then
  # Our files are gone, but a saved firewall configuration may have brought our rules back at a reboot. A failure to
  # disable them is ignored, because a broken firewall tool must not block a move by snapshot. The final verification
  # reports it.
  for_each_tool stop_diverting || :
fi
