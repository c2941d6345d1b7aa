# shellcheck shell=sh
# The state of a server's fence on its host, and the transitions that several scripts share. fence.ts explains the protocol.
#
# The fence exists while the directory `$fence` does. It holds:
# - `state`: the line `STATE ATTEMPT DEADLINE`. The deadline is in hundredths of a second since boot, so that setting the
#   clock does not move it.
# - `processes`: `PID:START_TIME` of the server, or nothing if it was not running. `ancestors`: the same for its parents.
# - `watchdogs`: their pids. `logs`: the list of the transaction logs when the server froze.
# - `disable`, `is-disabled`, `enable`, `block` and `unblock`: scripts that arm.sh has stored.
#
# The state lock (`lock_fence`) orders the transitions. A thaw needs it, so nothing may touch a disk or the firewall while
# holding it. That work is ordered by a second lock (`lock_changes`), which is taken first. Only the login can open either.
#
# These functions run during the write pause, so they avoid starting programs.
: "${port?}"

# A login other than root can write only to the directory that also holds its journal.
if [ -w /run ]; then fences=/run/pulumi-zookeeper; else fences=/var/lib/pulumi-zookeeper; fi
fence=$fences/fence-$port

refuse() { echo "refused=$1"; exit 0; }
lock_fence() { [ -e "$fence.lock" ] && exec 8<"$fence.lock" && flock 8; }
unlock_fence() { exec 8<&-; }
# Children inherit this lock, so it is held until a stalled command has ended, even if its script was killed.
lock_changes() { { command exec 7<"$fence"; } 2>/dev/null && flock 7; }
read_uptime() { read -r uptime _ </proc/uptime; now=$((${uptime%.*} * 100 + 1${uptime#*.} - 100)); }
has_time_left() { read_uptime; [ "$now" -lt "$deadline" ]; }

# load_state ATTEMPT fails if there is no fence, or if it belongs to another attempt. An empty ATTEMPT matches any.
load_state() {
  { read -r state current_attempt deadline <"$fence/state"; } 2>/dev/null &&
    [ "$current_attempt" = "${1:-$current_attempt}" ] && read -r processes <"$fence/processes"
}
# The line is overwritten in place, so that a watchdog never reads an empty file.
save_state() { state=$1; printf '%-63s\n' "$state $current_attempt $deadline" 1<>"$fence/state"; }

# read_process PID sets `run_state`, `parent` and `identity`. It fails if the process has exited.
read_process() {
  { read -r stat_line <"/proc/$1/stat"; } 2>/dev/null || return 1
  # shellcheck disable=SC2086 # the fields after the program's name
  set -- "$1" ${stat_line##*") "}
  # shellcheck disable=SC2034 # arm.sh reads parent
  run_state=$2 parent=$3 identity=$1:${21}
  [ "$run_state" != Z ]
}
is_same_process() { read_process "${1%:*}" && [ "$identity" = "$1" ]; }
is_same_server() { for process in $processes; do is_same_process "$process" || return 1; done; }
# A thread in an uninterruptible system call, such as a hung fsync, stops only when that call returns.
has_stopped() {
  for process in $processes; do ! grep -qsv ') [TtZX] [^)]*$' "/proc/${process%:*}/task"/*/stat || return 1; done
}
# signal_processes SIGNAL IDENTITIES skips a pid that another process has taken over.
signal_processes() { for process in $2; do ! is_same_process "$process" || kill -s "$1" "${process%:*}"; done; }
# `su` and `runuser` stop themselves when their child stops, and stay stopped after it has continued or died.
continue_ancestors() { read -r ancestors <"$fence/ancestors"; signal_processes CONT "$ancestors"; }
kill_server() { signal_processes KILL "$processes"; continue_ancestors; }

# Lets the server continue, and then lifts the pin, if one was begun. Call it with the state lock, which it gives up.
release_fence() {
  [ "$state" = armed ] || { signal_processes CONT "$processes"; continue_ancestors; }
  case $state in armed | frozen) rm -rf "$fence"; unlock_fence; return ;; esac
  save_state releasing
  unlock_fence
  sh "$fence/unblock" >/dev/null 2>&1

  # A pin that is still in progress may yet disable the server or block its ports, so it has to end first.
  lock_changes && is_releasing || return 0
  sh "$fence/unblock" >/dev/null 2>&1
  # A server that was not running stays disabled.
  [ -z "$processes" ] || sh "$fence/enable"
  if lock_fence && is_releasing; then rm -rf "$fence"; fi
  unlock_fence
}
is_releasing() { load_state "$current_attempt" && [ "$state" = releasing ]; }
