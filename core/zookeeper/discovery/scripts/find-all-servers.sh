#!/bin/sh
# Prints every process with a ZooKeeper server's main class as `process=PID`, with its arguments, its owner and, as
# `port.PID=HEX`, each port on which it listens in its own network namespace.
. ../servers.sh
. ../../../host/sockets.sh
. ../../../host/print-processes.sh

# print_ports PID
# Must run in /proc/PID. Matches the sockets that the process has open with the listening sockets of its network, by inode.
print_ports() {
  select_socket_tables "$1"
  find fd -lname 'socket:*' -printf '%l\n' | awk -v states=0A -v pid="$1" "$socket_filter"'
    function report(line, inode) { if (("socket:[" inode "]") in is_open) print "port." pid "=" substr($2, index($2, ":") + 1) }
    /^socket:/ { is_open[$1] = 1; next }
    { filter_socket() }' - "$ipv4_table" ${ipv6_table:+"$ipv6_table"} || :
} 2>/dev/null

find_zookeeper_pids
for pid in $zookeeper_pids; do
  cd "/proc/$pid" 2>/dev/null || continue
  echo "process=$pid"
  print_process "$pid"
  print_ports "$pid"
done
