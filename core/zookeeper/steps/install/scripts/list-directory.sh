#!/bin/sh
# Prints up to 50 paths below a directory. The arguments are glob patterns for the paths to skip.
# Errors are printed like paths, so that an unreadable directory is refused.
: "${directory?}"

[ -e "$directory" ] || exit 0
[ -d "$directory" ] || { echo "$directory, which is not a directory"; exit 0; }

# Turn the arguments `A B` into find's tests `-o -path A -o -path B`.
for pattern; do
  shift
  set -- "$@" -o -path "$pattern"
done
find "$directory" -mindepth 1 \( -false "$@" \) -prune -o -print 2>&1 | head -n 50
