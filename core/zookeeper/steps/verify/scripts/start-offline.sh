#!/bin/sh
# Starts a standalone server on a copy of the file $snapshot, in the background, and returns at once. The server comes from
# the release in $home, and listens on $port. $max_heap, $jute_max_buffer and $extended_types are its settings.
#
# ZooKeeper loads no data without a client port, so the server gets one for TLS, but no key. No client can connect there.
# A second background process kills it as soon as it has loaded the copy and written a snapshot of its own, even if the
# operator is gone. Other scripts follow the progress through these files in $folder:
#
#   offline.pid     the server's pid
#   offline.log     its output
#   offline.ended   appears when it has exited
. ../../../server/data/data-directory.sh
. ../../../server/log-to-console.sh
: "${folder?}" "${home?}" "${max_heap?}" "${jute_max_buffer?}" "${extended_types?}" "${port?}" "${snapshot?}"

write_server_config() {
  cat > "$folder/offline.cfg" <<EOF
tickTime=3000
secureClientPort=$port
secureClientPortAddress=127.90.0.1
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
dataDir=$folder
admin.enableServer=false
extendedTypesEnabled=$extended_types
EOF
}

# Prints the Java in the JAVA_HOME that the installed server uses, if there is one. As in zkEnv.sh, java.env may set that.
find_server_java() {
  # shellcheck source=/dev/null
  if [ -r "$home/conf/java.env" ]; then . "$home/conf/java.env"; fi
  if [ -n "$JAVA_HOME" ]; then echo "$JAVA_HOME/bin/java"; fi
}

# run_and_watch_server JAVA
run_and_watch_server() {
  (become_server "$1") > "$folder/offline.log" 2>&1 < /dev/null &
  kill_when_snapshot_taken $!
  : > "$folder/offline.ended"
}

# become_server JAVA
# Copies the snapshot, and then replaces the calling subshell with the JVM. The pid thus covers both the copy and the server.
become_server() {
  # In a subshell, $$ is still the pid of the main shell. The first field of /proc/self/stat is the subshell's own.
  read -r own_pid _ < /proc/self/stat
  echo "$own_pid" > "$folder/offline.pid" || true
  # If memory runs out, the kernel is to kill this process first.
  echo 1000 > /proc/self/oom_score_adj || true
  cp "$snapshot" "$VERSION_DIR" || exit

  # The shell sorts the jars by name. With `-cp "lib/*"`, their order would depend on the file system.
  jars=$(printf %s: "$home"/lib/*.jar)
  # TieredStopAtLevel=1 leaves only the C1 compiler, with which such a short run takes a third less time.
  exec "$1" -Xmx"$max_heap" -XX:+UseParallelGC -XX:TieredStopAtLevel=1 -Xshare:auto \
    -Djute.maxbuffer="$jute_max_buffer" -Dzookeeper.jmx.log4j.disable=true \
    -Dlog4j.configuration="file:$folder/log4j.properties" -Dlogback.configurationFile="$folder/logback.xml" \
    -cp "${jars%:}" org.apache.zookeeper.server.ZooKeeperServerMain "$folder/offline.cfg"
}

# kill_when_snapshot_taken PID
# Returns once the process has ended, whether it was killed or has failed.
kill_when_snapshot_taken() {
  while kill -0 "$1"; do
    if grep -q "Snapshot taken in" "$folder/offline.log"; then kill -9 "$1" || true; fi
    sleep 0.05
  done
}

set -e
umask 077
mkdir -p "$folder/$VERSION_DIR"
cd "$folder"
write_server_config
# This writes log4j.properties and logback.xml, which make the server log to its standard output.
log_to_console "$folder"
java=$(find_server_java)
[ -x "$java" ] || java=java
# Without the parentheses, the shell would keep a copy of the script's output open, and the caller would wait for its end.
(run_and_watch_server "$java") > /dev/null 2>&1 < /dev/null &
