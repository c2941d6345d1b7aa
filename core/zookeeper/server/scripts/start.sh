#!/bin/sh
# Starts a server with $start_command, after clearing away what would make that command fail or do nothing. Prints the command's
# output, and exits with its exit code.
#   data_dir, port  the server's dataDir and client port
#   systemd_unit    the unit that the command starts, or empty
#   expiry_flag     a JVM flag for this start only (expiry.ts), or empty
#
# The flag is passed in `_JAVA_OPTIONS`, which a JVM reads after its command line. A systemd unit does not inherit our
# environment, so it gets the variable from a drop-in below /run, which exists only while the start command runs.
. ../../../host/safe-paths.sh
. ../../../host/sockets.sh
. ../../../host/relay-output.sh
. ./pid-file.sh
: "${data_dir?}" "${port?}" "${start_command?}" "${systemd_unit?}" "${expiry_flag?}"

main() {
  remove_stale_pid_file
  # A killed server keeps its port until the kernel has freed its memory.
  while is_port_held_by_dying_process; do sleep 0.02; done
  # relay_output runs the function and prints its output, but keeps the new daemon from holding our SSH channel open.
  relay_output start_server
}

# After a power cut, another process may have the pid of the dead server, and zkServer.sh would take that process for
# the server ("already running", exit code 1).
remove_stale_pid_file() {
  pid_file=$data_dir/zookeeper_server.pid
  if [ -s "$pid_file" ] && ! has_live_pid_file "$data_dir"; then remove_path "$pid_file"; fi
}

is_port_held_by_dying_process() {
  is_port_open || return 1
  # list_listener_pids leaves out dying processes, and fails if it cannot tell.
  live_pids=$(list_listener_pids "$port" 2>/dev/null) || return 1
  [ -z "$live_pids" ]
}

is_port_open() { is_port_listening "$port"; }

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

# Brings the unit into a state in which `systemctl start` starts it at once.
reset_unit() (
  main_pid='' active_state='' sub_state=''
  # systemctl prints lines such as `MainPID=0`, in an order of its own.
  for property in $(systemctl show -p MainPID -p ActiveState -p SubState "$systemd_unit"); do
    case $property in
      MainPID=*) main_pid=${property#*=} ;;
      ActiveState=*) active_state=${property#*=} ;;
      SubState=*) sub_state=${property#*=} ;;
    esac
  done

  if [ "$active_state" = active ] && [ "$main_pid" = 0 ]; then
    # A unit without a main pid stays active after its server has exited, so a start would do nothing.
    systemctl stop "$systemd_unit"
  elif [ "$sub_state" = auto-restart ] || [ "$sub_state" = auto-restart-queued ]; then
    # A start would wait for the end of the delay before the automatic restart.
    systemctl stop "$systemd_unit"
    systemctl reset-failed "$systemd_unit" 2>/dev/null
  elif [ "$active_state" = failed ] || [ "$active_state" = activating ]; then
    # By restarting a disabled server again and again, the unit may have reached its start limit, so a start would fail.
    systemctl reset-failed "$systemd_unit"
  fi
)

drop_in_dir=/run/systemd/system/$systemd_unit.d
drop_in=$drop_in_dir/pulumi-zookeeper-expiry.conf

remove_drop_in() {
  [ -e "$drop_in" ] || return 0
  rm -f "$drop_in"
  rmdir "$drop_in_dir" 2>/dev/null
  systemctl daemon-reload
}

unit_has_java_options() {
  { systemctl show-environment; systemctl show -p Environment "$systemd_unit"; } | grep -qw _JAVA_OPTIONS
}

add_drop_in() {
  mkdir -p "$drop_in_dir"
  printf '[Service]\nEnvironment=_JAVA_OPTIONS=%s\n' "$expiry_flag" > "$drop_in"
  systemctl daemon-reload
}

# supervisorctl returns only after the program's `startsecs`, which are 20 under Cloudera Manager. Writes may be paused
# meanwhile, so supervisorctl is left running once the server listens.
run_start_command_until_listening() {
  run_start_command &
  command_pid=$!
  while kill -0 "$command_pid" 2>/dev/null; do
    if is_port_open; then return 0; fi
    sleep 0.1
  done
  wait "$command_pid"
}

# The user's command must see none of this script's parameters. That includes $start_command itself, so the `unset` is part of
# the evaluated text, which is expanded before it runs.
run_start_command() (
  unset_parameters='unset data_dir port start_command systemd_unit expiry_flag'
  eval "$unset_parameters
$start_command"
)

main
