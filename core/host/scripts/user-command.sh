#!/bin/sh
# Usage: user-command.sh MARK SECONDS PRELUDE COMMAND [ARGUMENT…]
# Runs a user's command with a time limit, and exits with its code, or with 124 after SECONDS. MARK is printed before and
# after the output. PRELUDE is shell text that runs first, and may take the host lock on descriptor 9.
#
# A watchdog in the background enforces the limit. It stops all processes in the command's session, which is everything that
# the command has started except daemons. The main flow is at the end of this file. It keeps its parameters in $1 to $4,
# because the user's command would see any named variable.
. ./marks.sh

# run_timeout_watchdog SECONDS
# Exits with 0 if TERM cancels it in time, with 1 if it has stopped the command, and with 2 if a process has survived.
run_timeout_watchdog() {
  # In this function, $! is the pid of `sleep`.
  trap 'kill $!; exit 0' TERM
  sleep "$1" &
  wait $! || exit 0

  # The command's end must no longer cancel the watchdog, because the command's children may still be running.
  trap '' TERM
  if stop_command_session; then exit 1; fi
  exit 2
}

# Gives the processes three seconds to end after TERM, and then kills them for another three. Fails if any is left.
stop_command_session() {
  signal_session TERM
  wait_for_empty_session || kill_until_session_empty || is_session_empty
}

wait_for_empty_session() {
  for pause in 0.05 0.2 0.75 1 1; do
    if is_session_empty; then return 0; fi
    sleep "$pause"
  done
  return 1
}

# KILL is repeated, because a process may start a child between being listed and being killed.
kill_until_session_empty() {
  for pause in 0.05 0.2 0.75 1 1; do
    if ! signal_session KILL; then return 0; fi
    sleep "$pause"
  done
  return 1
}

# The signal 0 has no effect on a process.
is_session_empty() {
  ! signal_session 0
}

# signal_session SIGNAL
# Signals the command and all that it has started. Like pkill, it succeeds if it has found any process.
signal_session() {
  # Without /proc (macOS), the signal goes to the process group, and no process can be found.
  if [ ! -r /proc/self/stat ]; then
    kill -s "$1" 0
    return 1
  fi
  read -r watchdog_pid _ < /proc/self/stat
  session_pids=$(list_session_pids "$watchdog_pid")
  for pid in $session_pids; do
    # Processes of another user were started through sudo, so sudo also stops them.
    kill -s "$1" "$pid" || sudo -n kill -s "$1" "$pid"
  done
  [ -n "$session_pids" ]
}

# list_session_pids WATCHDOG_PID
# Prints the live processes in the watchdog's session, except the watchdog, its descendants and its ancestors.
#
# grep prints `/proc/PID/stat:PID (NAME) STATE PARENT GROUP SESSION …`. Any user can put a line break into NAME, and so forge
# a line. The pid is therefore taken from the path, and the last line of a file overwrites what its earlier lines have said.
list_session_pids() {
  LC_ALL=C grep -asH '' /proc/[0-9]*/stat | LC_ALL=C awk -v watchdog="$1" '
    {
      split($0, path, "/")
      pid = path[3]
      # Cut off everything up to NAME, so that the fields are STATE PARENT GROUP SESSION.
      sub(/.*[)] /, "")
      state[pid] = $1; parent[pid] = $2; session[pid] = $4
    }
    function descends(child, ancestor) {
      while (child > 1 && child != ancestor) child = parent[child]
      return child == ancestor
    }
    END {
      for (pid in state) {
        if (session[pid] != session[watchdog] || state[pid] == "Z") continue
        if (!descends(pid, watchdog) && !descends(watchdog, pid)) print pid
      }
    }'
}

# exit_if_timed_out WATCHDOG_EXIT_CODE SECONDS
exit_if_timed_out() {
  case $1 in
    1) echo "It took longer than $2 s and was stopped." >&2 ;;
    2) echo "It took longer than $2 s, and some of its processes could not be killed. Look for them with ps." >&2 ;;
    *) return 0 ;;
  esac
  exit 124
}

# 1. Print MARK ($1), and run PRELUDE ($3).
mark_output "$1"
eval "$3"

# 2. Start the watchdog for SECONDS ($2). From here on, $! is the watchdog's pid.
(run_timeout_watchdog "$2") > /dev/null 2>&1 < /dev/null 9>&- &

# 3. Run COMMAND ($4). It is expanded before `shift` runs, and then finds ARGUMENT… as its own positional parameters.
(eval "shift 4
$4") < /dev/null 9>&-
command_status=$?

# 4. Cancel the watchdog, whose exit code says whether the time was up.
{ kill $!; wait $!; } 2>/dev/null
exit_if_timed_out $? "$2"
exit "$command_status"
