# shellcheck shell=sh
# Shell functions that find server processes. `list_zookeeper_pids` prints the JVMs that run a server's main class.
# `servers PORT DATA_DIR` prints the processes that listen on the port, both on the host and, if DATA_DIR is not empty,
# in containers that have that directory mounted.

. ../../host/sockets.sh

list_zookeeper_pids() {
  grep -lszxE 'org\.apache\.zookeeper\.server\.(quorum\.QuorumPeerMain|ZooKeeperServerMain)' /proc/[0-9]*/cmdline |
    cut -d / -f 3 | while read -r pid; do
      case $(readlink "/proc/$pid/exe") in */java | */java\ *) echo "$pid" ;; esac
    done
}
has_mounted() {
  [ ! "/proc/$1/root$2" -ef "$2" ] || return 0
  directory=$2
  while [ -n "$directory" ]; do
    while read -r _ _ _ _ point _; do
      [ ! "/proc/$1/root$(printf %b "$point")" -ef "$directory" ] || return 0
    done < "/proc/$1/mountinfo"
    directory=${directory%/*}
  done 2>/dev/null
  return 1
}
servers() {
  listeners "$1" || return 1
  [ -n "$2" ] || return 0
  for server in $(list_zookeeper_pids); do
    [ "$(readlink "/proc/$server/ns/net")" != "$(readlink /proc/self/ns/net)" ] || continue
    [ -z "$(listening "$1" "$server" 2>/dev/null)" ] || ! has_mounted "$server" "$2" || echo "$server"
  done
}
