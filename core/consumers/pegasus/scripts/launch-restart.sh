#!/bin/sh
# Runs `restart_script`, which is restart-meta.sh with its arguments, in a session of its own. Prints `waits` once that
# script waits between stop and start, or else its result.
. ./restart-state.sh
: "${directory?}" "${restart_script?}"
rm -rf "$directory" && mkdir -p -m 0700 "${directory%/*}" "$directory" || exit 1
exec 8> "$directory/runs"
flock 8 || exit 1
(exec > /dev/null 2>&1; printf '%s' "$restart_script" | setsid sh -c 'eval "$(cat)"') &
exec 8>&-
while is_running; do
  ! is_waiting || { echo waits; exit 0; }
  sleep 0.02
done
print_result
