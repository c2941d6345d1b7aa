#!/bin/sh
# Kills the offline server that start-offline.sh has started in the staging directory $folder, if it still runs, and waits
# until it has exited. Prints nothing.
#
# This script runs as root, whereas the directory and its file offline.pid belong to the server's user. So the pid is not
# trusted: it may be forged, or the server may have exited long ago and another process have got its pid.
. ../../../../host/safe-paths.sh
: "${folder?}"

# Prints the digits among the first 20 bytes of the pid file, whatever else it holds.
read_pid() {
  head -c 20 "$folder/offline.pid" | tr -cd 0-9
}

# is_offline_server PID
# The process takes two forms. While it copies the snapshot, it is a shell that has $folder as an argument. It then
# replaces itself with the JVM, which has $folder/offline.cfg as an argument.
is_offline_server() {
  tr '\0' '\n' < "/proc/$1/cmdline" 2>/dev/null | grep -qxF -e "$folder/offline.cfg" -e "$folder"
}

# is_still_running PID
# Both forms have `offline.cfg` in their command line: the shell has the text of its script there. This test kills nothing,
# so it can be looser than the test above. A process that has exited has no command line.
is_still_running() {
  [ -d "/proc/$1" ] && grep -q offline.cfg "/proc/$1/cmdline"
}

if [ -s "$folder/offline.pid" ]; then
  pid=$(read_pid)
  if is_offline_server "$pid"; then kill -9 "$pid"; fi
  while is_still_running "$pid"; do sleep 0.02; done
  remove_path "$folder/offline.pid"
fi
true
