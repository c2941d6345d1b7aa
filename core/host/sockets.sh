# shellcheck shell=sh
# For scripts. `sockets STATE OWN_PORT PEER_PORT [PID]` prints `OWN_END PEER_END INODE UID` of each socket, in the
# kernel's format, and `listening PORT [PID]` those that listen. With a pid, they look into the network of that process.
# `listeners PORT` prints the ids of the processes that listen there. They fail if they cannot tell.
#
# `is_ending PID` tells whether a killed process can do nothing any more: each of its threads is exiting (PF_EXITING, the
# flag 4 in /proc/PID/task/TID/stat). The kernel may need another second to free its memory. Its port is taken until
# then, but `listeners` does not name it.

sockets() {
  set -- "$1" "${2:+$(printf :%04X "$2")}" "${3:+$(printf :%04X "$3")}" "/proc/${4:+$4/}net/tcp"
  [ ! -e /proc/net/tcp6 ] || set -- "$@" "${4}6"
  state=$1 own=$2 peer=$3
  shift 3
  awk -v state="$state" -v own="$own" -v peer="$peer" \
    '$4 == state && (own == "" || index($2, own)) && (peer == "" || index($3, peer)) { print $2, $3, $10, $8 }' "$@"
}
listening() { sockets 0A "$1" "" "${2:-}"; }
is_ending() {
  cat "/proc/$1/task"/*/stat 2>/dev/null |
    awk '{ sub(/.*\) /, ""); if (int($7 / 4) % 2 == 0) runs = 1 } END { exit runs }'
}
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
    # A process that is ending can hold a port that is no longer seen to be its own.
    sleep 0.02
  done
  echo "a process listens on port $1, but only root can see which one" >&2
  return 1
}
