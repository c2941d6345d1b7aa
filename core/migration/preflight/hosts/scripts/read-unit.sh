#!/bin/sh
# Reads what decides whether a server's data outlives its process $pid. Prints `dataDir` and `dataLogDir` with their links
# resolved and, if a systemd service holds the process, those of its properties that can delete files.
: "${pid?}" "${data_dir?}" "${data_log_dir?}"

printf 'dataDir=%s\ndataLogDir=%s\n' "$(readlink -m "$data_dir")" "$(readlink -m "$data_log_dir")"
if [ ! -d /run/systemd/system ]; then exit 0; fi
# Takes `zookeeper.service` from a line such as `0::/system.slice/zookeeper.service`, which may go on with a sub-group.
unit=$(sed -n 's|.*/\([^/]*\.service\)\(/.*\)\{0,1\}$|\1|; T; p; q' "/proc/$pid/cgroup")
if [ -z "$unit" ]; then exit 0; fi
systemctl show -p RuntimeDirectory -p RuntimeDirectoryPreserve -p RemoveIPC -p ExecStartPre -p ExecStop -p ExecStopPost -- "$unit"
