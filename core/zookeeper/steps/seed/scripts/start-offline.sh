#!/bin/sh
# Starts a standalone server on the staged files, in the background. It writes fold.pid and fold.log, and fold.ended
# appears when it has exited.
. ../../../server/log-to-console.sh
: "${folder?}" "${home?}" "${max_heap?}" "${jute_max_buffer?}" "${trust_empty?}" "${port?}" "${settings?}"
set -e
cd "$folder"
# Digests are disabled: they are not used here, and would not match if a JVM with another charset wrote the logs.
cat > "$folder/fold.cfg" <<EOF
tickTime=3000
clientPort=$port
clientPortAddress=127.90.0.1
dataDir=$folder/data
dataLogDir=$folder/log
admin.enableServer=false
digest.enabled=false
$settings
EOF
log_to_console "$folder"
rm -f "$folder/fold.log" "$folder/fold.ended"
# Chooses the server's own Java, as zkEnv.sh does.
# shellcheck source=/dev/null
java=$([ ! -r "$home/conf/java.env" ] || . "$home/conf/java.env"; echo "${JAVA_HOME:+$JAVA_HOME/bin/java}")
[ -x "$java" ] || java=java
# With the C1 compiler alone, such a short run takes a third less time. The shell sorts the jars by name; with
# `-cp "lib/*"`, their order would depend on the file system.
( sh -c 'echo $$ > "$1/fold.pid"; echo 1000 > /proc/$$/oom_score_adj
  jars=$(printf %s: "$0"/lib/*.jar)
  exec nice -n 19 "$5" -Xmx"$2" -XX:+UseParallelGC -XX:TieredStopAtLevel=1 -Xshare:auto \
  -Djute.maxbuffer="$3" -Dzookeeper.snapshot.trust.empty="$4" -Dzookeeper.jmx.log4j.disable=true \
  -Dlog4j.configuration="file:$1/log4j.properties" -Dlogback.configurationFile="$1/logback.xml" -cp "${jars%:}" \
  org.apache.zookeeper.server.ZooKeeperServerMain "$1/fold.cfg"' \
  "$home" "$folder" "$max_heap" "$jute_max_buffer" "$trust_empty" "$java" > "$folder/fold.log" 2>&1 < /dev/null || true
  : > "$folder/fold.ended"
) > /dev/null 2>&1 < /dev/null &
