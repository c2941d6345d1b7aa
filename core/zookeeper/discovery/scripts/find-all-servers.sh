#!/bin/sh
# Prints every process with a ZooKeeper server's main class as `process=PID`, with its arguments, its owner and, as
# `port.PID=HEX`, each port on which it listens in its own network namespace.
. ../servers.sh
. ../../../host/print-processes.sh

# print_ports PID
# Must run in /proc/PID. Matches the sockets that the process has open with the listening sockets of its network, by inode.
print_ports() {
  {
    find fd -lname 'socket:*' -printf 'open %l\n'
    list_listening_sockets "" "$1"
  } 2>/dev/null | awk -v pid="$1" '
    # A line of find: `open socket:[INODE]`.
    $1 == "open" { gsub(/[^0-9]/, "", $2); open_inodes[$2]; next }
    # A listening socket: the first field is ADDRESS:PORT, and the third is the inode.
    $3 in open_inodes { sub(/.*:/, "", $1); print "port." pid "=" $1 }'
}

for pid in $(list_zookeeper_pids); do
  cd "/proc/$pid" 2>/dev/null || continue
  echo "process=$pid"
  print_process "$pid"
  print_ports "$pid"
done
