#!/bin/sh
# Prints `started=yes` if `script`, the path of zkServer.sh, is executable and its pid file names that process.
: "${pid?}" "${script?}" "${data_dir?}"

[ -x "$script" ] && [ "$(cat "$data_dir/zookeeper_server.pid" 2>/dev/null)" = "$pid" ] || exit 0
echo started=yes
