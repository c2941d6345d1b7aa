#!/bin/sh
# Tests whether sshd runs $count programs at once. The caller starts that many copies of this script, each with its own
# $index and the same empty $directory. Each copy waits up to 10 s for the others, and prints `met=yes` if they all arrive.
# A copy that times out creates the file `late`, so that the others give up at once.
: "${directory?}" "${index?}" "${count?}"

: >"$directory/met.$index"
polls_left=200
while [ "$polls_left" -gt 0 ]; do
  polls_left=$((polls_left - 1))
  if [ -e "$directory/late" ]; then exit 0; fi
  set -- "$directory"/met.*
  if [ $# -ge "$count" ]; then
    echo met=yes
    exit 0
  fi
  sleep 0.05
done
: >"$directory/late"
