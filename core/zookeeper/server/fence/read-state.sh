#!/bin/sh
# Reads the fence that keeps the server on $port from accepting writes during a cutover. Prints its `state`, such as `frozen`,
# and the id of the cutover's `attempt`, or nothing if the server has no fence. fence_store.py writes the file.
: "${port?}"

# A login other than root cannot write to /run, so fence_store.py then uses the directory of the journal.
if [ -w /run ]; then fences=/run/pulumi-zookeeper; else fences=/var/lib/pulumi-zookeeper; fi
if { read -r state attempt _ <"$fences/fence-$port/state"; } 2>/dev/null; then
  printf '%s\n' "state=$state" "attempt=$attempt"
fi
