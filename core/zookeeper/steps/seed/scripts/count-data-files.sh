#!/bin/sh
# Prints how many snapshots and logs the data directories in the arguments hold, whatever their names. The epoch files
# are not counted, because their names have no dot.
. ../../../server/data/data-directory.sh
for dir; do
  find -H "$dir/$VERSION_DIR" -maxdepth 1 -type f -name "[!.]*.*" ! -name "$NO_LOG"
done | wc -l
