# shellcheck shell=sh
# `stop_command_session` stops a user's command whose time is up, together with everything that it has started. The watchdog
# of user-command.sh calls it.
#
# Those processes are found by their session (see setsid(2)), which they share with the watchdog. A daemon has left the
# session, so a server that the command has started keeps running.

# Gives the processes three seconds to end after TERM, and then kills them for another three. Fails if any is left.
stop_command_session() {
  signal_session TERM
  if wait_for_empty_session; then return 0; fi
  if kill_until_session_empty; then return 0; fi
  is_session_empty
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

# The signal 0 has no effect on a process, so sending it only shows whether there is one.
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
  # In a subshell, $$ is still the pid of the main shell, so the watchdog's own pid is read from /proc.
  read -r watchdog_pid _ < /proc/self/stat
  session_pids=$(list_session_pids "$watchdog_pid")
  for pid in $session_pids; do
    # Processes of another user were started through sudo, so sudo also stops them.
    kill -s "$1" "$pid" || sudo -n kill -s "$1" "$pid"
  done
  [ -n "$session_pids" ]
}

# list_session_pids WATCHDOG_PID
# Prints the live processes in the watchdog's session. It omits the watchdog, its descendants, such as this awk, and its
# ancestors, such as the main shell that has yet to report the timeout.
#
# grep prints `/proc/PID/stat:PID (NAME) STATE PARENT GROUP SESSION …`. Any user can put a line break into NAME, and so forge
# a line. The pid is therefore taken from the path, and the last line of a file overwrites what its earlier lines have said.
list_session_pids() {
  LC_ALL=C grep -asH '' /proc/[0-9]*/stat | LC_ALL=C awk -v watchdog="$1" '
    function is_self_or_descendant(process, ancestor) {
      while (process > 1 && process != ancestor) process = parent[process]
      return process == ancestor
    }
    {
      split($0, path_parts, "/")
      pid = path_parts[3]
      # Cuts off everything up to the end of NAME, so that the fields are STATE PARENT GROUP SESSION.
      sub(/.*[)] /, "")
      state[pid] = $1; parent[pid] = $2; session[pid] = $4
    }
    END {
      for (pid in state) {
        is_zombie = state[pid] == "Z"
        if (session[pid] != session[watchdog] || is_zombie) continue
        if (is_self_or_descendant(pid, watchdog) || is_self_or_descendant(watchdog, pid)) continue
        print pid
      }
    }'
}
