#!/bin/sh
# Holds the migration lock until its input ends or is silent for 30 s. By then an owner whose network is cut knows that
# its connection is lost. Prints `locked` and the host's fencing token, or `held by OWNER`.
#
# Reads the directory, the owner and whether it yields from standard input, one line each. If they were arguments, a stop
# command such as `pkill -f zookeeper` would kill this process and release the lock.
#
# The locked file is never removed, and `lock.owner` names the owner. The script waits 3 s for the lock, because the
# process of a run that was just killed takes a moment to end.
#
# `lock.yields` marks an owner that yields. Another run asks for the lock by creating `lock.wanted`, and gets it within
# half a second. The owner's script then exits with 75.
. ../../host/ssh/scripts/read-token.sh

IFS= read -r directory && IFS= read -r owner && IFS= read -r yields || exit 1
mkdir -p -m 0700 "$directory" || exit 1
exec 9>>"$directory/lock"

# Asks again before each try, because an owner that yields may have taken the lock in the meantime.
take_lock() {
  for _ in 1 2 3; do
    [ -n "$yields" ] || [ ! -e "$directory/lock.yields" ] || : > "$directory/lock.wanted"
    flock -w 1 9 && return
  done
  [ -z "$yields" ] && [ -e "$directory/lock.yields" ] && : > "$directory/lock.wanted" && flock -w 12 9
}

# hold_lock POLL_SECONDS POLLS_IN_30_SECONDS
hold_lock() {
  silent_polls=0
  while [ "$silent_polls" -lt "$2" ]; do
    [ -n "$yields" ] && rm "$directory/lock.wanted" 2>/dev/null && exit 75
    if heartbeat=$(timeout "$1" dd bs=512 count=1 2>/dev/null); then
      [ -n "$heartbeat" ] || return 0
      silent_polls=0
    else
      silent_polls=$((silent_polls + 1))
    fi
  done
}

if take_lock; then
  if [ -n "$yields" ]; then : > "$directory/lock.yields"
  else rm -f "$directory/lock.yields" "$directory/lock.wanted"; fi
  printf '%s\n' "$owner" > "$directory/lock.owner"
  read_token "$directory/turn"
  echo "locked $current_token"
  if [ -n "$yields" ]; then hold_lock 0.5 60; else hold_lock 30 1; fi
else
  echo "held by $(cat "$directory/lock.owner" 2>/dev/null)"
fi
