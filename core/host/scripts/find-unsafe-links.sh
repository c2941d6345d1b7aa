#!/bin/sh
# Prints `unsafe=DESCRIPTION` for each path in "$@" that leads through a link which safe-paths.sh refuses to follow.
. ../safe-paths.sh

for path; do
  reason=$(enter_parent "$path" 2>&1)
  [ $? != 23 ] || printf 'unsafe=%s\n' "$reason"
done
