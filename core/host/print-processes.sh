# shellcheck shell=sh
# Shell functions that print the command line and the user of processes, for `parseProcess` and `parseListeners` in sockets.ts.
. ./process-owner.sh

# print_process KEY
# The current directory must be the process's /proc/PID. For the key `2181/4711`, this prints:
#
#   arg.2181/4711=java          one line for each word of the command line
#   arg.2181/4711=-Xmx1g
#   uid.2181/4711=995           the real uid
#   owner.2181/4711=zookeeper   the user as whom we may run a program that these arguments name
#
# The owner is the name of the real user, except that it is empty for a process in a container, and for a setuid process.
# A process can change its user at any moment, so nothing is printed unless its user is the same before and after its arguments
# are read.
print_process() {
  process_key=$1
  uids=$(read_uids)
  argument_lines=$(print_argument_lines "$process_key")
  if [ "$uids" != "$(read_uids)" ]; then return 0; fi

  # `read_uids` prints `REAL_UID OWNER_UID`.
  process_real_uid=${uids% *}
  process_owner_name=$(get_user_name "${uids#* }")
  printf '%s\n' "$argument_lines" "uid.$process_key=$process_real_uid" "owner.$process_key=$process_owner_name"
}

# print_argument_lines KEY
# In `cmdline`, a NUL ends each argument, and becomes a line break. A line break within an argument becomes a space.
print_argument_lines() {
  tr '\0\n' '\n ' 2>/dev/null <cmdline | awk -v key="$1" '{ print "arg." key "=" $0 }'
}

# print_listeners PORT PIDS
# Prints `listener=PORT/PID` for each pid, followed by that process with the key `PORT/PID` if it still runs.
print_listeners() {
  for listener in $2; do
    echo "listener=$1/$listener"
    (if cd "/proc/$listener" 2>/dev/null; then print_process "$1/$listener"; fi)
  done
}
