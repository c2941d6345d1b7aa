# shellcheck shell=sh
# `select_java SERVICE` sets `java` to the program that the server will run. zkEnv.sh prefers JAVA_HOME to the PATH, and
# a systemd unit inherits neither from a login.

select_java() {
  [ "$1" != systemd ] || { unset JAVA_HOME; PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; }
  # shellcheck disable=SC2034 # the caller reads `java`
  java=${JAVA_HOME:+$JAVA_HOME/bin/}java
}
