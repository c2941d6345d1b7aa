#!/bin/sh
# Prints up to 50 paths below a directory. The arguments are find's tests for the paths to skip, each after `-o`.
# Errors are printed like paths, so that an unreadable directory is refused.
: "${directory?}"

[ -e "$directory" ] || exit 0
[ -d "$directory" ] || { echo "$directory, which is not a directory"; exit 0; }
find "$directory" -mindepth 1 \( -false "$@" \) -prune -o -print 2>&1 | head -n 50
