#!/bin/sh
# Runs $start_command for the server with $data_dir and the client port $port, prints its output and exits with its exit code.
# $systemd_unit is the unit that the command starts, or empty.
#
# $expiry_flag is an optional JVM flag (expiry.ts). It is passed in `_JAVA_OPTIONS`, which a JVM reads after its command line. A
# systemd unit does not inherit our environment, so it gets the variable from a drop-in below /run, which exists only while the
# start command runs.
. ../../../host/safe-paths.sh
. ../../../host/sockets.sh
. ../../../host/relay-output.sh
. ./pid-file.sh
: "${data_dir?}" "${port?}" "${start_command?}" "${systemd_unit?}" "${expiry_flag?}"

drop_in=/run/systemd/system/$systemd_unit.d/pulumi-zookeeper-expiry.conf

remove_drop_in() {
  [ -e "$drop_in" ] || return 0
  rm -f "$drop_in"
  rmdir "${drop_in%/*}" 2>/dev/null
  systemctl daemon-reload
}

add_drop_in() {
  mkdir -p "${drop_in%/*}"
  printf '[Service]\nEnvironment=_JAVA_OPTIONS=%s\n' "$expiry_flag" > "$drop_in"
  systemctl daemon-reload
}

unit_has_java_options() {
  { systemctl show-environment; systemctl show -p Environment "$systemd_unit"; } | grep -qw _JAVA_OPTIONS
}

# `systemctl start` does nothing for a unit without a main pid, which stays active after its server has exited, and
# fails for a unit that has reached its start limit by restarting a disabled server. It also waits for the end of
# the delay before an automatic restart.
reset_unit() {
  case $(systemctl show -p MainPID -p ActiveState -p SubState "$systemd_unit" | sort | tr '\n' ' ') in
    "ActiveState=active MainPID=0 "*) systemctl stop "$systemd_unit" ;;
    *SubState=auto-restart*) systemctl stop "$systemd_unit"; systemctl reset-failed "$systemd_unit" 2>/dev/null ;;
    ActiveState=failed* | ActiveState=activating*) systemctl reset-failed "$systemd_unit" ;;
  esac
}

# The user's command sees none of this script's parameters.
run_start_command() (
  eval "unset data_dir port start_command systemd_unit expiry_flag
$start_command"
)

# supervisorctl returns only after the program's `startsecs`, which are 20 under Cloudera Manager. Writes may be paused
# meanwhile, so it is left running once the server listens.
run_start_command_until_listening() {
  run_start_command &
  while kill -0 $! 2>/dev/null; do
    if [ -n "$(list_listening_sockets "$port")" ]; then return 0; fi
    sleep 0.1
  done
  wait $!
}

start_server() (
  if [ -n "$systemd_unit" ]; then
    reset_unit
    # A killed shell may have left a drop-in behind.
    remove_drop_in
    # A drop-in would override the unit's own _JAVA_OPTIONS, so none is added. The caller then finds the flag missing
    # and refuses.
    if [ -n "$expiry_flag" ] && ! unit_has_java_options; then
      trap remove_drop_in EXIT
      add_drop_in
    fi
  fi
  if [ -n "$expiry_flag" ]; then export _JAVA_OPTIONS="${_JAVA_OPTIONS:+$_JAVA_OPTIONS }$expiry_flag"; fi
  case $start_command in
    *supervisorctl*) run_start_command_until_listening ;;
    *) run_start_command ;;
  esac
)

# After a power cut, another process may have the pid of the dead server, and zkServer.sh would take that process for
# the server ("already running", exit code 1).
pid_file=$data_dir/zookeeper_server.pid
if [ -s "$pid_file" ] && ! has_live_pid_file "$data_dir"; then remove_path "$pid_file"; fi

# A killed server keeps its port until the kernel has freed its memory.
# So wait while the port is open although no process holds it.
while [ -n "$(list_listening_sockets "$port")" ] && pids=$(list_listener_pids "$port" 2>/dev/null) && [ -z "$pids" ]; do
  sleep 0.02
done

relay_output start_server
