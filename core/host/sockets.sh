# shellcheck shell=sh
# The only reader of the kernel's TCP tables. They have the same format on every Linux, whereas `ss` may be missing and its
# options differ between versions. A function that cannot read them fails, rather than print nothing.

# sockets STATES OWN_PORTS PEER_PORTS [PID]
# Prints `OWN_END PEER_END INODE UID STATE` for each matching socket, in the kernel's format. Lists are separated by
# spaces, and an empty list of ports matches every port. PID selects the network namespace of that process.
sockets() {
  # shellcheck disable=SC2086 # lists of numbers
  set -- "$1" "${2:+$(printf :%04X $2)}" "${3:+$(printf :%04X $3)}" "/proc/${4:+$4/}net/tcp"
  [ ! -e /proc/net/tcp6 ] || set -- "$@" "${4}6"
  awk -v states="$1" -v own="$2" -v peer="$3" '
    function matches(ports, end) { return ports == "" || index(ports, substr(end, index(end, ":"))) }
    index(states, $4) && matches(own, $2) && matches(peer, $3) { print $2, $3, $10, $8, $4 }' "$4" ${5:+"$5"}
}

# listening PORT [PID]
listening() { sockets 0A "$1" "" "${2:-}"; }

# is_ending PID
# Succeeds if a killed process can no longer act, because each of its threads has PF_EXITING (4) among its flags. The
# kernel may need another second to free its memory. Its port stays taken until then, but `listeners` omits the process.
is_ending() {
  cat "/proc/$1/task"/*/stat 2>/dev/null |
    awk '{ sub(/.*\) /, ""); if (int($7 / 4) % 2 == 0) runs = 1 } END { exit runs }'
}

# listeners PORT
# Prints the pids of the processes that listen on the port. Assigns $found, $inodes, $pids and $pid.
listeners() {
  for _ in 1 2 3 4 5 6 7 8; do
    found=$(listening "$1") || return 1
    [ -n "$found" ] || return 0
    inodes=$(echo "$found" | cut -d ' ' -f 3)
    # find reports an error for processes that end in the meantime. That does not matter.
    pids=$(for inode in $inodes; do find /proc/[0-9]*/fd -lname "socket:\[$inode\]" 2>/dev/null; done |
      cut -d / -f 3 | sort -u)
    if [ -n "$pids" ]; then
      for pid in $pids; do is_ending "$pid" || echo "$pid"; done
      return 0
    fi
    # An exiting process can still hold a port after its file descriptors have disappeared from /proc.
    sleep 0.02
  done
  echo "a process listens on port $1, but only root can see which one" >&2
  return 1
}
