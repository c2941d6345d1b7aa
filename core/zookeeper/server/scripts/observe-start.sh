#!/bin/sh
# Shows whether a server that was started still has a process. Prints:
#
# - `running=PID USER LOG_DIR` for each ZooKeeper server on the host. USER and LOG_DIR are empty if they are unknown.
# - `exited=PID` if the pid file of zkServer.sh names a process that has ended.
# - `failed=yes` if systemd has given up on the unit.
# - `restarting=PID` if systemd waits to restart the unit, whose main process had that pid.
. ../../discovery/process-tree.sh
. ../../discovery/servers.sh
. ../../../host/builtins.sh
. ../../../host/process-owner.sh
: "${data_dir?}" "${systemd_unit?}"

# Must run in /proc/PID. Sets $log_dir to the real path of the JVM's -Dzookeeper.log.dir, which may be relative to its working
# directory, and leaves the current directory.
read_log_dir() {
  log_dir=$(tr '\0' '\n' <cmdline | sed -n 's/^-Dzookeeper\.log\.dir=//p')
  if cd -P ./cwd && cd -P -- "${log_dir##*"$newline"}" >/dev/null; then log_dir=${PWD%%"$newline"*}; else log_dir=''; fi
}

# The pid file is read first, because its process is a shell for a moment before it becomes the JVM.
pid=$(head -c 20 "$data_dir/zookeeper_server.pid" 2>/dev/null)
case $pid in *[!0-9]*) pid=$(printf %s "$pid" | tr -cd 0-9) ;; esac
if [ -n "$pid" ]; then
  if has_process_ended "$pid"; then echo "exited=$pid"; else echo "running=$pid"; fi
fi

if [ -n "$systemd_unit" ]; then
  properties=$(systemctl show -p SubState -p ExecMainPID "$systemd_unit")
  case $properties in
    *SubState=failed*) echo failed=yes ;;
    *SubState=auto-restart*) echo "$properties" | sed -n 's/^ExecMainPID=/restarting=/p' ;;
  esac
fi

# Every server on the host counts, because one that is starting may hold no port yet. Another user's process can only delay
# the notice of an exit.
find_zookeeper_pids
for pid in $zookeeper_pids; do
  cd "/proc/$pid" || continue
  read_process_owner
  read_log_dir
  printf '%s\n' "running=$pid $process_owner $log_dir"
done 2>/dev/null
