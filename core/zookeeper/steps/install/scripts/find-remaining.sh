#!/bin/sh
# Prints `remaining=PATH` for each path in the arguments that still holds files.
. ./holds-files.sh

for path in "$@"; do
  ! holds_files "$path" || echo "remaining=$path"
done
