# shellcheck shell=sh
# Shell functions that find the processes of ZooKeeper servers, on the host and in its containers.

. ../../host/sockets.sh

# find_servers PORT DATA_DIR
# Sets $listeners as `find_listeners` does. If DATA_DIR is not empty, it adds the servers that listen on the port in a network of
# their own, and have that directory of the host mounted.
find_servers() {
  find_listeners "$1" || return 1
  [ -n "$2" ] || return 0
  find_zookeeper_pids
  for server in $zookeeper_pids; do
    if has_own_network "$server" && is_port_listening "$1" "$server" 2>/dev/null && has_mounted "$server" "$2"; then
      listeners="$listeners $1/$server"
    fi
  done
}

# servers PORT DATA_DIR
# Prints the pids of `find_servers`.
servers() {
  find_servers "$1" "$2" || return 1
  for listener in $listeners; do echo "${listener#*/}"; done
}

# Sets $zookeeper_pids to the JVMs that have a server's main class among their arguments.
find_zookeeper_pids() {
  zookeeper_pids=''
  # "$@" collects the links to their programs.
  set --
  # shellcheck disable=SC2013 # the paths are single words
  for cmdline in $(grep -lszxE 'org\.apache\.zookeeper\.server\.(quorum\.QuorumPeerMain|ZooKeeperServerMain)' /proc/[0-9]*/cmdline); do
    set -- "$@" "${cmdline%/*}/exe"
  done
  if [ $# = 0 ]; then return 0; fi
  # After an update of the JDK, the link ends in `java (deleted)`.
  # shellcheck disable=SC2044 # the paths are single words
  for java_process in $(find "$@" \( -lname '*/java' -o -lname '*/java *' \) -printf '%h\n' 2>/dev/null); do
    zookeeper_pids="$zookeeper_pids ${java_process##*/}"
  done
}

# has_own_network PID
has_own_network() { [ ! "/proc/$1/ns/net" -ef /proc/self/ns/net ]; }

# has_mounted PID DIRECTORY
# Succeeds if the process sees the host's directory under the same path, or has it or one of its ancestors mounted anywhere.
has_mounted() {
  if [ "/proc/$1/root$2" -ef "$2" ]; then return 0; fi
  directory=$2
  while [ -n "$directory" ]; do
    # The fifth field of mountinfo is the mount point, with octal escapes.
    while read -r _ _ _ _ mount_point _; do
      case $mount_point in *\\*) mount_point=$(printf %b "$mount_point") ;; esac
      if [ "/proc/$1/root$mount_point" -ef "$directory" ]; then return 0; fi
    done < "/proc/$1/mountinfo"
    directory=${directory%/*}
  done 2>/dev/null
  return 1
}
