# shellcheck shell=sh
# Shell functions that print the command line and the user of processes, for `parseProcess` and `parseListeners` in sockets.ts.
. ./process-owner.sh

# print_process KEY
# The current directory must be the process's /proc/PID. For the key `2181/4711`, this prints:
#
#   args.2181/4711=java -Xmx1g  the command line, with the byte 31 instead of a space after each word
#   uid.2181/4711=995           the real uid
#   owner.2181/4711=zookeeper   the user as whom we may run a program that these arguments name
#
# The owner is the name of the real user, except that it is empty for a process in a container, and for a setuid process.
# A process can change its user at any moment, so nothing is printed unless its user is the same before and after its arguments
# are read.
print_process() {
  read_uids
  uids_before="$real_uid $owner_uid"
  # In `cmdline`, a NUL ends each argument. A line break or a byte 31 within an argument becomes a space.
  { process_args=$(tr '\0\n\037' '\037  ' <cmdline) || :; } 2>/dev/null
  read_process_owner
  if [ "$uids_before" != "$real_uid $owner_uid" ]; then return 0; fi
  printf '%s\n' "args.$1=$process_args" "uid.$1=$real_uid" "owner.$1=$process_owner"
}

# print_listeners KEYS
# Prints `listener=PORT/PID` for each key `PORT/PID`, followed by that process if it still runs. Changes the directory.
print_listeners() {
  for listener in $1; do
    echo "listener=$listener"
    if cd "/proc/${listener#*/}" 2>/dev/null; then print_process "$listener"; fi
  done
}
