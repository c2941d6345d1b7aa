#!/bin/sh
# Runs QuorumLogin.java with the Java, class path and user of the server $pid. $class is its class file in base64, and
# "$@" are the arguments of the JVM. The first line is the helper's `login=PORT TOKEN`, `ended` if the server has
# ended, or else the reason why the helper did not start.
. ../../discovery/process-owner.sh
: "${pid?}" "${class?}"

PATH=$PATH:/usr/sbin:/sbin; unset JAVA_TOOL_OPTIONS
trap '' HUP PIPE
user=$(get_process_owner "$pid")
{ cd "/proc/$pid/cwd" && java=$(readlink "/proc/$pid/exe"); } || { echo ended; exit; }
[ "/proc/$pid/root" -ef / ] || { echo "it runs in a container"; exit; }
[ -n "$user" ] || { echo "its user is unknown"; exit; }
jars=$(tr '\0' '\n' <"/proc/$pid/cmdline" | sed -n '/^-\(cp\|classpath\)$/{n;p;q}')
[ -n "$jars" ] || jars=$(tr '\0' '\n' <"/proc/$pid/environ" | sed -n 's/^CLASSPATH=//p')
directory=$(mktemp -d) || exit 1
trap 'rm -rf "$directory"' EXIT
echo "$class" | base64 -d >"$directory/QuorumLogin.class"
echo '<configuration/>' >"$directory/logback.xml"; : >"$directory/log4j.properties"
chmod -R a+rX "$directory"
runuser -u "$user" -- "${java% (deleted)}" -Xmx64m -XX:TieredStopAtLevel=1 -cp "$directory:$jars" "$@" </dev/null 2>"$directory/errors" |
  grep --line-buffered '^login=' || { grep -v '^[[:space:]]' "$directory/errors" | tail -n 1; echo "no reason given"; }
