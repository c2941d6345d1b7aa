#!/bin/sh
# Runs a user's command with a time limit. Exits with the command's code, or with 124 if the time is up.
#
# Usage: user-command.sh MARK SECONDS PRELUDE COMMAND [ARGUMENT…]
#   MARK       is printed before and after the output, which tells it from the output of login scripts (marks.sh)
#   SECONDS    is the time limit
#   PRELUDE    is shell text that runs first, and may take the host lock on descriptor 9
#   COMMAND    is the user's shell text, which gets the ARGUMENTs as its positional parameters
#
# The command runs in the foreground, while a watchdog sleeps in the background. If the command ends first, the watchdog is
# cancelled. If the watchdog wakes first, it stops the command and all that the command has started (stop-session.sh).
. ./marks.sh
. ./stop-session.sh

# run_timeout_watchdog SECONDS
# TERM cancels the watchdog. Its exit code tells `exit_if_timed_out` what has happened:
#   0   it was cancelled in time
#   1   the time was up, and it has stopped the command
#   2   the time was up, and some process has survived
run_timeout_watchdog() {
  # A shell runs a trap during `wait`, but not during a foreground `sleep`. $! is the pid of `sleep`.
  trap 'kill $!; exit 0' TERM
  sleep "$1" &
  wait $! || exit 0

  # The time is up. The command's end must no longer cancel the watchdog, because the command's children may still be running.
  trap '' TERM
  if stop_command_session; then exit 1; fi
  exit 2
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

# The prefix keeps these variables apart from those of the prelude and of the user's environment.
frame_mark=$1 frame_seconds=$2 frame_prelude=$3 frame_command=$4
shift 4

mark_output "$frame_mark"
eval "$frame_prelude"

# With `9>&-`, neither the watchdog nor the command inherits the host lock. A daemon would otherwise hold it for good.
(run_timeout_watchdog "$frame_seconds") > /dev/null 2>&1 < /dev/null 9>&- &
frame_watchdog_pid=$!

# The first line of the evaluated text hides this script's variables from the command, which follows on the second.
(eval "unset frame_mark frame_seconds frame_prelude frame_command frame_watchdog_pid
$frame_command") < /dev/null 9>&-
command_status=$?

{ kill "$frame_watchdog_pid"; wait "$frame_watchdog_pid"; } 2>/dev/null
watchdog_status=$?
exit_if_timed_out "$watchdog_status" "$frame_seconds"
exit "$command_status"
