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

IFS= read -r folder && IFS= read -r owner && IFS= read -r yields || exit 1
mkdir -p -m 0700 "$folder" || exit 1
exec 9>>"$folder/lock"
patience=3
if [ -z "$yields" ] && [ -e "$folder/lock.yields" ]; then
  : > "$folder/lock.wanted"
  patience=15
fi
if flock -w "$patience" 9; then
  if [ -n "$yields" ]; then : > "$folder/lock.yields"
  else rm -f "$folder/lock.yields" "$folder/lock.wanted"; fi
  printf '%s\n' "$owner" > "$folder/lock.owner"
  echo locked
  while [ -n "$(timeout 30 dd bs=512 count=1 2>/dev/null)" ]; do
    [ -n "$yields" ] && rm "$folder/lock.wanted" 2>/dev/null && exit
  done
else
  echo "held by $(cat "$folder/lock.owner" 2>/dev/null)"
fi
