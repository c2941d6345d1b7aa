#!/bin/sh
# Removes each directory in the arguments if it is empty.
. ../../../../host/safe-paths.sh

for path in "$@"; do
  (enter_dir "$(dirname "$path")"; rmdir "./$(basename "$path")") 2>/dev/null
done
true
