# shellcheck shell=sh
# `get_process_owner PID` prints the user of a process, unless the process has ended, has another root directory or runs
# a setuid program.
#
# A process can execute a setuid program at any moment, which gives /proc/PID to root, so the real uid is read instead.

get_process_owner() {
  set -- "$1" "$(awk '/^Uid:/ && $2 == $3 { print $2 }' "/proc/$1/status" 2>/dev/null)"
  [ -n "$2" ] && [ ! -u "/proc/$1/exe" ] && [ "/proc/$1/root" -ef / ] || return 0
  getent passwd "$2" | cut -d : -f 1
}
