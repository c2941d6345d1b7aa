#!/bin/sh
# Removes those directories in the arguments that are empty.
. ../../../../host/safe-paths.sh

for path in "$@"; do
  (enter_dir "$(dirname "$path")"; rmdir "./$(basename "$path")") 2>/dev/null
done
true
