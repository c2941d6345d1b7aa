#!/bin/sh
# Compares the configuration that zkServer.sh would read with that of the running server. Only dataDir matters, because
# zkServer.sh finds the process by a file there. Prints `mismatch=missing`, `mismatch=different` or nothing.
: "${config?}" "${config_seen_by_server?}" "${running_config?}"

read_data_dir() { sed -n 's/^[[:space:]]*dataDir[[:space:]]*=[[:space:]]*//p' "$1" | tail -n 1; }

[ -e "$config" ] || [ -e "$config_seen_by_server" ] || echo mismatch=missing
[ ! -e "$config" ] || [ "$(read_data_dir "$config")" = "$(read_data_dir "$running_config")" ] || echo mismatch=different
