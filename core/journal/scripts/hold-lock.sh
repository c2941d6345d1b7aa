#!/bin/sh
# Holds the migration lock until its input ends or is silent for 30 s. By then an owner whose network is cut knows that
# its connection is lost. Prints `locked`, or `held by OWNER`.
#
# Reads the directory, the owner and whether it yields from standard input, one line each. If they were arguments, a stop
# command such as `pkill -f zookeeper` would kill this process and release the lock.
#
# The locked file is never removed, and `lock.owner` names the owner. The script waits 3 s for the lock, because the
# process of a run that was just killed takes a moment to end.
#
# `lock.yields` marks an owner that yields. Another run asks for the lock by creating `lock.wanted`, and gets it at the
# owner's next heartbeat, within 5 s.

IFS= read -r directory && IFS= read -r owner && IFS= read -r yields || exit 1
mkdir -p -m 0700 "$directory" || exit 1
exec 9>>"$directory/lock"
timeout_seconds=3
if [ -z "$yields" ] && [ -e "$directory/lock.yields" ]; then
  : > "$directory/lock.wanted"
  timeout_seconds=15
fi
if flock -w "$timeout_seconds" 9; then
  if [ -n "$yields" ]; then : > "$directory/lock.yields"
  else rm -f "$directory/lock.yields" "$directory/lock.wanted"; fi
  printf '%s\n' "$owner" > "$directory/lock.owner"
  echo locked
  while [ -n "$(timeout 30 dd bs=512 count=1 2>/dev/null)" ]; do
    [ -n "$yields" ] && rm "$directory/lock.wanted" 2>/dev/null && exit
  done
else
  echo "held by $(cat "$directory/lock.owner" 2>/dev/null)"
fi
