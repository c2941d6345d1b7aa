#!/bin/sh
# Prints `service=unit` if systemd runs ClickHouse, or else `service=script` if an init script exists. A unit that
# starts the server through a script does not track the process, so the supervisor cannot be found from the pid.
: "${init_script?}"
if [ -d /run/systemd/system ] && systemctl -q is-active clickhouse-server; then
  echo service=unit
elif [ -x "$init_script" ]; then
  echo service=script
fi
