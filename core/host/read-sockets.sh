#!/bin/sh
# Lists TCP sockets, and optionally the processes that hold them, for `readSockets` in sockets.ts.
#
# Parameters:
#   states, own_ports, peer_ports   which sockets to list, as for `socket_filter` in sockets.sh
#   network                         whose network namespace: a pid, or empty for the host's own; with $owners also `all`
#   owners                          pids or `all`, to list only the sockets that these processes hold; or empty
#
# Output without $owners:
#   socket=OWN_END PEER_END INODE UID STATE
# Output with $owners:
#   holders=PID…                                  the processes that hold an established connection
#   socket=OWN_END PEER_END INODE UID STATE PID   one line for each descriptor
#   process=PID USER                              for each holder, with its effective user, followed by:
#   args.PID=  uid.PID=  owner.PID=               its command line and its user (print-processes.sh)
#   cgroup.PID=PATH                               its systemd cgroup
#
# Errors about processes that end during the scan are ignored throughout.
. ./builtins.sh
. ./sockets.sh
. ./print-processes.sh
: "${states?}" "${own_ports?}" "${peer_ports?}" "${network?}" "${owners?}"

main() {
  if [ "$network" = all ]; then select_socket_tables; else select_socket_tables "$network"; fi
  if [ -z "$owners" ]; then
    filter_tables 'function report(line, inode) { print "socket=" line } { filter_socket() }' || exit 1
    return
  fi

  held_sockets=$(list_descriptors | filter_tables "$join_program" -) || exit 1
  printf '%s\n' "$held_sockets"
  # The pids are on the first line, because a shell needs very long to search the end of megabytes of text.
  holders=${held_sockets%%"$newline"*}
  for pid in ${holders#holders=}; do print_holder "$pid"; done
}

# filter_tables AWK_PROGRAM [FIRST_FILE]
filter_tables() {
  awk -v states="$states" -v own_ports="$own_ports" -v peer_ports="$peer_ports" "$socket_filter
    $1" ${2:+"$2"} "$ipv4_table" ${ipv6_table:+"$ipv6_table"}
}

# Prints `socket:[INODE] /proc/PID/fd` for each socket that one of $owners has open. If all namespaces are wanted, it also prints
# `net:[INODE] /proc/PID/ns` for each process, beginning with this one.
list_descriptors() {
  # "$@" collects the places to search.
  if [ "$owners" = all ]; then
    set -- /proc/[0-9]*/fd
  else
    for pid in $owners; do set -- "$@" "/proc/$pid/fd"; done
  fi
  if [ "$network" = all ]; then set -- "$@" /proc/self/ns/net /proc/[0-9]*/ns/net; fi
  find "$@" \( -lname 'socket:*' -o -name net \) -printf '%l %h\n' 2>/dev/null
}

# Reads the descriptors, and joins the tables with them by inode. awk fails if it cannot read the tables in its arguments, whereas
# those of the other namespaces vanish with their processes, and are read with `getline`.
join_program='
  function keep_digits(text) { gsub(/[^0-9]/, "", text); return text }
  function report(line, inode, pids, count, i) {
    if (!(inode in pids_by_inode)) return
    count = split(pids_by_inode[inode], pids, " ")
    for (i = 1; i <= count; i++) {
      held[++held_count] = "socket=" line " " pids[i]
      if ($4 == "01" && !(pids[i] in is_holder)) { is_holder[pids[i]] = 1; holders = holders " " pids[i] }
    }
  }
  function filter_table(file) { while ((getline < file) > 0) filter_socket(); close(file) }

  /^socket:/ { inode = keep_digits($1); pids_by_inode[inode] = pids_by_inode[inode] " " keep_digits($2); next }
  /^net:/ { if (!($1 in pid_by_network)) pid_by_network[$1] = keep_digits($2); next }
  NF > 9 { filter_socket() }
  END {
    for (network in pid_by_network) {
      # /proc/self has no digits, and its tables have been read.
      if (pid_by_network[network] == "") continue
      filter_table("/proc/" pid_by_network[network] "/net/tcp")
      filter_table("/proc/" pid_by_network[network] "/net/tcp6")
    }
    print "holders=" holders
    for (row = 1; row <= held_count; row++) print held[row]
  }'

# print_holder PID
# Prints `process=` and the lines that follow it, unless the process has ended.
print_holder() {
  cd "/proc/$1" 2>/dev/null || return 0
  read_uids
  if [ -z "$effective_uid" ]; then return 0; fi
  look_up_user "$effective_uid"
  echo "process=$1 ${user_name:-UNKNOWN}"
  print_process "$1"
  # The line is `0::PATH` with cgroup v2, and `1:name=systemd:PATH` with v1.
  while IFS=: read -r hierarchy controllers cgroup_path; do
    case $hierarchy:$controllers in 0: | *:name=systemd) printf 'cgroup.%s=%s\n' "$1" "$cgroup_path" ;; esac
  done <cgroup || :
} 2>/dev/null

main
