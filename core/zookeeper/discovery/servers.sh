# shellcheck shell=sh
# Shell functions that find the processes of ZooKeeper servers, on the host and in its containers.

. ../../host/sockets.sh

# servers PORT DATA_DIR
# Prints the pids that listen on the port on the host. If DATA_DIR is not empty, it also prints the servers that listen on the
# port in a network of their own, and have that directory of the host mounted.
servers() {
  list_listener_pids "$1" || return 1
  [ -n "$2" ] || return 0
  for server in $(list_zookeeper_pids); do
    if has_own_network "$server" && [ -n "$(list_listening_sockets "$1" "$server" 2>/dev/null)" ] && has_mounted "$server" "$2"; then
      echo "$server"
    fi
  done
}

# Prints the pids of the JVMs that have a server's main class among their arguments.
list_zookeeper_pids() {
  grep -lszxE 'org\.apache\.zookeeper\.server\.(quorum\.QuorumPeerMain|ZooKeeperServerMain)' /proc/[0-9]*/cmdline |
    cut -d / -f 3 | while read -r pid; do
      # After an update of the JDK, the link ends in `java (deleted)`.
      case $(readlink "/proc/$pid/exe") in */java | */java\ *) echo "$pid" ;; esac
    done
}

# has_own_network PID
has_own_network() { [ "$(readlink "/proc/$1/ns/net")" != "$(readlink /proc/self/ns/net)" ]; }

# has_mounted PID DIRECTORY
# Succeeds if the process sees the host's directory under the same path, or has it or one of its ancestors mounted anywhere.
has_mounted() {
  if [ "/proc/$1/root$2" -ef "$2" ]; then return 0; fi
  directory=$2
  while [ -n "$directory" ]; do
    # The fifth field of mountinfo is the mount point, with octal escapes.
    while read -r _ _ _ _ mount_point _; do
      if [ "/proc/$1/root$(printf %b "$mount_point")" -ef "$directory" ]; then return 0; fi
    done < "/proc/$1/mountinfo"
    directory=${directory%/*}
  done 2>/dev/null
  return 1
}
