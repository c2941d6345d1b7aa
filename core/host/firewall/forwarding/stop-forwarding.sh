#!/bin/sh
# Stops forwarding new connections and, without $keeps_connections, ends the established ones. Prints nothing.
. ./forwarding.sh
: "${keeps_connections?}"

stop() { { [ -n "$keeps_connections" ] && stop_diverting; } || stop_forwarding; }
if [ -e "$state" ]; then with_lock stop
elif [ -z "$keeps_connections" ]; then
  # Only saved rules can exist without our files. A broken firewall must not block a move by snapshot for their sake,
  # and the final verification reports it.
  for_each_tool stop_diverting || :
fi
