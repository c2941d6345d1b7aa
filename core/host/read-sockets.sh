#!/bin/sh
# Lists TCP sockets, and optionally the processes that hold them, for `readSockets` in sockets.ts.
#
# Parameters:
#   states, own_ports, peer_ports   which sockets to list, as for `list_sockets` in sockets.sh
#   network                         whose network namespace: a pid, `all`, or empty for the host's own
#   owners                          pids or `all`, to list only the sockets that these processes hold; or empty
#
# Output without $owners:
#   socket=OWN_END PEER_END INODE UID STATE
# Output with $owners:
#   socket=OWN_END PEER_END INODE UID STATE PID   one line for each descriptor
#   process=PID USER                              for each process that holds an established connection, followed by:
#   arg.PID=  uid.PID=  owner.PID=                its command line and its user (print-processes.sh)
#   cgroup.PID=PATH                               its systemd cgroup
#
# Errors about processes that end during the scan are ignored throughout.
. ./sockets.sh
. ./print-processes.sh
: "${states?}" "${own_ports?}" "${peer_ports?}" "${network?}" "${owners?}"

main() {
  if [ "$network" = all ]; then
    # The table of the host's own namespace must be readable, whereas errors in the other namespaces are ignored.
    table=$(list_matching_sockets) || exit 1
    table=$(echo "$table"; list_sockets_of_all_namespaces)
  else
    table=$(list_matching_sockets "$network") || exit 1
  fi

  if [ -z "$owners" ]; then
    print_sockets "$table"
  else
    print_held_sockets_and_holders "$table"
  fi
}

# list_matching_sockets [PID]
list_matching_sockets() {
  list_sockets "$states" "$own_ports" "$peer_ports" "${1-}"
}

list_sockets_of_all_namespaces() {
  for pid in $(list_namespace_pids); do list_matching_sockets "$pid"; done
} 2>/dev/null

# Prints one pid for each network namespace. find prints lines such as `net:[4026531840] /proc/12/ns`.
list_namespace_pids() {
  find /proc/[0-9]*/ns/net -printf '%l %h\n' | awk '
    { network_id = $1; pid = $2; gsub(/[^0-9]/, "", pid) }
    !(network_id in seen) { seen[network_id] = 1; print pid }'
}

# print_sockets TABLE
# Puts `socket=` before each line that is not empty.
print_sockets() {
  echo "$1" | sed '/./s/^/socket=/'
}

# print_held_sockets_and_holders TABLE
print_held_sockets_and_holders() {
  held_sockets=$(list_held_sockets "$1") || exit 1
  echo "$held_sockets"
  for pid in $(list_connected_pids "$held_sockets"); do print_holder "$pid"; done
}

# list_held_sockets TABLE
# Joins the table's sockets with the descriptors of $owners by their inode, and prints the `socket=` lines with a pid.
list_held_sockets() {
  { echo "$1"; list_descriptors; } | awk '
    function keep_digits(text) { gsub(/[^0-9]/, "", text); return text }
    # The table comes first: `OWN_END PEER_END INODE UID STATE`.
    !/^socket:/ { socket_by_inode[$3] = $0 }
    # The descriptors follow: `socket:[INODE] /proc/PID/fd`.
    /^socket:/ {
      inode = keep_digits($1)
      pid = keep_digits($2)
      if (inode in socket_by_inode) print "socket=" socket_by_inode[inode], pid
    }'
}

# Prints `socket:[INODE] /proc/PID/fd` for each socket that one of $owners has open.
list_descriptors() {
  # "$@" collects the directories to search.
  if [ "$owners" = all ]; then
    set -- /proc/[0-9]*/fd
  else
    for pid in $owners; do set -- "$@" "/proc/$pid/fd"; done
  fi
  find "$@" -lname 'socket:*' -printf '%l %h\n' 2>/dev/null
}

# list_connected_pids HELD_SOCKETS
list_connected_pids() {
  echo "$1" | awk '
    BEGIN { ESTABLISHED = "01" }
    { state = $5; pid = $6 }
    state == ESTABLISHED { print pid }' | sort -u
}

# print_holder PID
# Prints `process=` and the lines that follow it, unless the process has ended.
print_holder() {
  cd "/proc/$1" 2>/dev/null || return 0
  user=$(stat -c %U . 2>/dev/null) || return 0
  echo "process=$1 $user"
  print_process "$1"
  # The line is `0::PATH` with cgroup v2, and `1:name=systemd:PATH` with v1.
  sed -n "s/^0::/cgroup.$1=/p; s/^[0-9]*:name=systemd:/cgroup.$1=/p" cgroup 2>/dev/null || :
}

main
