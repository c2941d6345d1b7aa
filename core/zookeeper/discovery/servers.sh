# shellcheck shell=sh
# For scripts. `zookeepers` prints the JVMs that run a server's main class. `servers PORT DATA_DIR` prints the processes
# that listen on the port: those of the host, and, if there is a folder, those in containers that have it mounted.

. ../../host/sockets.sh

zookeepers() {
  grep -lszxE 'org\.apache\.zookeeper\.server\.(quorum\.QuorumPeerMain|ZooKeeperServerMain)' /proc/[0-9]*/cmdline |
    cut -d / -f 3 | while read -r pid; do
      case $(readlink "/proc/$pid/exe") in */java | */java\ *) echo "$pid" ;; esac
    done
}
has_mounted() {
  [ ! "/proc/$1/root$2" -ef "$2" ] || return 0
  folder=$2
  while [ -n "$folder" ]; do
    while read -r _ _ _ _ point _; do
      [ ! "/proc/$1/root$(printf %b "$point")" -ef "$folder" ] || return 0
    done < "/proc/$1/mountinfo"
    folder=${folder%/*}
  done 2>/dev/null
  return 1
}
servers() {
  listeners "$1" || return 1
  [ -n "$2" ] || return 0
  for server in $(zookeepers); do
    [ "$(readlink "/proc/$server/ns/net")" != "$(readlink /proc/self/ns/net)" ] || continue
    [ -z "$(listening "$1" "$server" 2>/dev/null)" ] || ! has_mounted "$server" "$2" || echo "$server"
  done
}
