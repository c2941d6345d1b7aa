# shellcheck shell=sh
# Shell functions that list TCP sockets and the processes that listen on them. All scripts read the kernel's tables in /proc
# through this file. The tables have the same format on every Linux, whereas `ss` may be missing and its options differ between
# versions. A function that cannot read them fails, rather than print nothing.
#
# Some of these functions run in the write pause, so they avoid subshells, and their variables are visible to the caller.

# list_sockets STATES OWN_PORTS PEER_PORTS [PID]
# Prints `OWN_END PEER_END INODE UID STATE` for each matching socket, in the kernel's hex format, such as
# `0100007F:0885 00000000:0000 31337 992 0A` for a listener on 127.0.0.1:2181. Lists are separated by spaces, and an empty list
# of ports matches every port. PID selects the network namespace of that process.
list_sockets() {
  socket_states=$1
  own_hex_ports=${2:+$(to_hex_ports "$2")}
  peer_hex_ports=${3:+$(to_hex_ports "$3")}
  ipv4_table=/proc/net/tcp
  if [ -n "${4-}" ]; then ipv4_table=/proc/$4/net/tcp; fi
  # A kernel without IPv6 has no table for it.
  ipv6_table=
  if [ -e /proc/net/tcp6 ]; then ipv6_table=${ipv4_table}6; fi

  awk -v states="$socket_states" -v own_ports="$own_hex_ports" -v peer_ports="$peer_hex_ports" '
    # Takes `:0885` from `0100007F:0885`.
    function get_port(end) { return substr(end, index(end, ":")) }
    function matches(ports, end) { return ports == "" || index(ports, get_port(end)) }
    { own_end = $2; peer_end = $3; state = $4; uid = $8; inode = $10 }
    index(states, state) && matches(own_ports, own_end) && matches(peer_ports, peer_end) {
      print own_end, peer_end, inode, uid, state
    }' "$ipv4_table" ${ipv6_table:+"$ipv6_table"}
}

# to_hex_ports PORTS
# Turns `2181 2182` into `:0885:0886`.
to_hex_ports() {
  # shellcheck disable=SC2086 # a list of numbers
  printf :%04X $1
}

# list_listening_sockets PORT [PID]
# Prints the sockets that listen on the port (state 0A), as `list_sockets` does.
list_listening_sockets() {
  list_sockets 0A "$1" "" "${2:-}"
}

# list_listener_pids PORT
# Prints the pids of the processes that listen on the port, except killed ones (`is_ending`). Overwrites $pids and $pid.
list_listener_pids() {
  # An exiting process can still hold a port after its file descriptors have disappeared from /proc. So if a socket listens
  # but no process is found for it, the search is repeated.
  for _ in 1 2 3 4 5 6 7 8; do
    listening_sockets=$(list_listening_sockets "$1") || return 1
    if [ -z "$listening_sockets" ]; then return 0; fi
    inodes=$(echo "$listening_sockets" | cut -d ' ' -f 3)
    pids=$(list_pids_with_sockets "$inodes")
    if [ -n "$pids" ]; then
      for pid in $pids; do
        if ! is_ending "$pid"; then echo "$pid"; fi
      done
      return 0
    fi
    sleep 0.02
  done
  echo "a process listens on port $1, but only root can see which one" >&2
  return 1
}

# list_pids_with_sockets INODES
list_pids_with_sockets() {
  # find prints /proc/PID/fd/N. It reports an error for processes that end in the meantime, which does not matter.
  for inode in $1; do
    find /proc/[0-9]*/fd -lname "socket:\[$inode\]" 2>/dev/null
  done | cut -d / -f 3 | sort -u
}

# is_ending PID
# Succeeds if a killed process can no longer act, because each of its threads has the kernel's flag PF_EXITING. The kernel may
# need another second to free its memory, and its port stays taken until then.
is_ending() {
  cat "/proc/$1/task"/*/stat 2>/dev/null | awk -v PF_EXITING=4 '
    # POSIX awk has no bitwise operators.
    function has_bit(flags, bit) { return int(flags / bit) % 2 == 1 }
    {
      # Each line describes one thread. Its flags are the seventh field after `PID (NAME) `.
      sub(/.*\) /, "")
      if (!has_bit($7, PF_EXITING)) has_running_thread = 1
    }
    END { if (has_running_thread) exit 1 }'
}
