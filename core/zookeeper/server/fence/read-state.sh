#!/bin/sh
# Prints the `state` and the `attempt` of the server's fence, or nothing if it has none. fence.py writes the file.
: "${port?}"

if [ -w /run ]; then fences=/run/pulumi-zookeeper; else fences=/var/lib/pulumi-zookeeper; fi
if { read -r state attempt _ <"$fences/fence-$port/state"; } 2>/dev/null; then
  printf '%s\n' "state=$state" "attempt=$attempt"
fi
