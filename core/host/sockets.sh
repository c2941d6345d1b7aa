# shellcheck shell=sh
# Shell functions that list TCP sockets and the processes that listen on them. All scripts read the kernel's tables in /proc
# through this file. The tables have the same format on every Linux, whereas `ss` may be missing and its options differ between
# versions. A function that cannot read them fails, rather than print nothing.
#
# These functions run often, and some in the write pause. So they set variables instead of printing, and start one program for all ports.

# An awk program that prints `OWN_END PEER_END INODE UID STATE` for each matching socket, in the kernel's hex format, such as
# `0100007F:0885 00000000:0000 31337 992 0A` for a listener on 127.0.0.1:2181. It gets the variables `states`, `own_ports` and
# `peer_ports`, which are lists separated by spaces. An empty list of ports matches every port. The including program defines
# `report(line, inode)`, and calls `filter_socket()` for each line of a table.
socket_filter='
  function to_hex(ports, list, count, i, hex) {
    count = split(ports, list, " ")
    for (i = 1; i <= count; i++) hex = hex sprintf(":%04X", list[i])
    return hex
  }
  # The port of `0100007F:0885` is `:0885`.
  function has_port(ports, end) { return ports == "" || index(ports, substr(end, index(end, ":"))) }
  function filter_socket() {
    if (index(states, $4) && has_port(own_ports, $2) && has_port(peer_ports, $3)) report($2 " " $3 " " $10 " " $8 " " $4, $10)
  }
  BEGIN { own_ports = to_hex(own_ports); peer_ports = to_hex(peer_ports) }'

# select_socket_tables [PID]
# Sets $ipv4_table and $ipv6_table for the network namespace of the process, or else of the host.
select_socket_tables() {
  ipv4_table=/proc/${1:+$1/}net/tcp ipv6_table=''
  # A kernel without IPv6 has no table for it.
  if [ -e /proc/net/tcp6 ]; then ipv6_table=${ipv4_table}6; fi
}

# find_listening_sockets PORTS [PID]
# Sets $listening_sockets to a word `PORT/INODE` for each socket that listens (state 0A) on one of the ports, or on any port if
# the list is empty.
find_listening_sockets() {
  select_socket_tables "${2-}"
  listening_sockets=$(awk -v states=0A -v own_ports="$1" "$socket_filter"'
    function from_hex(hex, i, number) {
      for (i = 1; i <= length(hex); i++) number = number * 16 + index("123456789ABCDEF", substr(hex, i, 1))
      return number
    }
    function report(line, inode) { print from_hex(substr($2, index($2, ":") + 1)) "/" inode }
    { filter_socket() }' "$ipv4_table" ${ipv6_table:+"$ipv6_table"})
}

# is_port_listening PORT [PID]
is_port_listening() {
  find_listening_sockets "$@" && [ -n "$listening_sockets" ]
}

# find_listeners PORTS
# Sets $listeners to a word `PORT/PID` for each process that listens on one of the ports, except killed ones (`is_ending`). The open
# files of all processes are searched only if a port is taken.
find_listeners() {
  # An exiting process can still hold a port after its file descriptors have disappeared from /proc. So if a socket listens
  # but no process is found for it, the search is repeated.
  for _ in 1 2 3 4 5 6 7 8; do
    listeners=''
    find_listening_sockets "$1" || return 1
    if [ -z "$listening_sockets" ]; then return 0; fi
    find_socket_holders /proc/[0-9]*/fd
    if collect_listeners "$1"; then return 0; fi
    sleep 0.02
  done
  echo "a process listens on port $wanted_port, but only root can see which one" >&2
  return 1
}

# find_socket_holders DIRECTORY…
# Sets $socket_holders to a word `PORT:/proc/PID/fd` for each descriptor in these directories that is one of $listening_sockets.
find_socket_holders() {
  set -- "$@" -false
  for listening_socket in $listening_sockets; do
    set -- "$@" -o -lname "socket:\[${listening_socket#*/}\]" -printf "${listening_socket%/*}:%h\n"
  done
  # find reports an error for processes that end in the meantime, which does not matter.
  socket_holders=$(find "$@" 2>/dev/null) || :
}

# collect_listeners PORTS
# Fills $listeners from $socket_holders, in the order of the ports. Fails if $wanted_port is taken, but has no holder.
collect_listeners() {
  for wanted_port in $1; do
    has_holder=''
    for socket_holder in $socket_holders; do
      if [ "${socket_holder%%:*}" != "$wanted_port" ]; then continue; fi
      has_holder=yes holder_pid=${socket_holder%/fd}
      holder_pid=${holder_pid##*/}
      case "$listeners " in *" $wanted_port/$holder_pid "*) continue ;; esac
      if ! is_ending "$holder_pid"; then listeners="$listeners $wanted_port/$holder_pid"; fi
    done
    if [ -n "$has_holder" ]; then continue; fi
    for listening_socket in $listening_sockets; do
      if [ "${listening_socket%/*}" = "$wanted_port" ]; then return 1; fi
    done
  done
}

# list_listener_pids PORT
# Prints the pids of `find_listeners`.
list_listener_pids() {
  find_listeners "$1" || return 1
  for listener in $listeners; do echo "${listener#*/}"; done
}

# is_ending PID
# Succeeds if a killed process can no longer act, because each of its threads has the kernel's flag PF_EXITING, which is 4. The
# kernel may need another second to free its memory, and its port stays taken until then.
is_ending() {
  for thread_file in "/proc/$1/task"/*/stat; do
    thread_stat=''
    # The file reads `PID (NAME) STATE …`. The name may have line breaks and parentheses, so only what follows the last of each counts.
    { while read -r thread_line; do thread_stat=$thread_line; done <"$thread_file" || :; } 2>/dev/null
    if [ -z "$thread_stat" ]; then continue; fi
    # shellcheck disable=SC2086 # the state and a list of numbers, of which the sixth has the flags
    set -- ${thread_stat##*) }
    if [ $((${7:-0} & 4)) = 0 ]; then return 1; fi
  done
}
