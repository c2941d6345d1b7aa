#!/bin/sh
# Usage: user-command.sh MARK SECONDS PRELUDE COMMAND [ARGUMENT…]
# Runs a user's command between two marks, and exits with its code, or with 124 after a timeout. See `user-command.ts`.
# The parameters are positional, because the command would see a named one.
. ./marks.sh

mark_output "$1"
eval "$3"

# Sends the signal $1 to all processes of this session, except the caller, its descendants and its ancestors, and sets
# `left` to their number. Processes of another user were started through sudo, so sudo also stops them. Without /proc
# (macOS), the signal goes to the process group. A line of /proc/PID/stat reads `PID (NAME) STATE PARENT GROUP SESSION …`.
# Any user can put a line break into NAME, so the pid is taken from the path, and the fields from the last line.
end_session() {
  left=0
  [ -r /proc/self/stat ] || { kill -s "$1" 0; return; }
  read -r me _ < /proc/self/stat
  # shellcheck disable=SC2013 # each line is one number
  for pid in $(LC_ALL=C grep -asH '' /proc/[0-9]*/stat | LC_ALL=C awk -v me="$me" '
    { split($0, path, "/"); sub(/.*[)] /, ""); state[path[3]] = $1; parent[path[3]] = $2; session[path[3]] = $4 }
    function descends(pid, from) { while (pid > 1 && pid != from) pid = parent[pid]; return pid == from }
    END {
      for (pid in state)
        if (session[pid] == session[me] && state[pid] != "Z" && !descends(pid, me) && !descends(me, pid)) print pid
    }'); do
    left=$((left + 1))
    kill -s "$1" "$pid" || sudo -n kill -s "$1" "$pid"
  done
}

# The watchdog exits with 0 if it was cancelled, 1 if it ended the command, and 2 if a process survived.
(
  trap 'kill $!; exit 0' TERM
  sleep "$2" & wait $! || exit 0
  trap '' TERM
  end_session TERM
  for signal in 0 KILL; do
    for pause in 0.05 0.2 0.75 1 1; do
      end_session $signal
      [ $left -gt 0 ] || exit 1
      sleep $pause
    done
  done
  end_session 0
  [ $left -gt 0 ] || exit 1
  exit 2
) > /dev/null 2>&1 < /dev/null 9>&- &
(eval "shift 4
$4") < /dev/null 9>&-
set -- "$1" "$2" $?
{ kill $!; wait $!; } 2>/dev/null
case $? in
  1) echo "It took longer than $2 s and was stopped." >&2; set -- "$1" "$2" 124 ;;
  2) echo "It took longer than $2 s, and some of its processes could not be killed. Look for them with ps." >&2
    set -- "$1" "$2" 124 ;;
esac
exit "$3"
