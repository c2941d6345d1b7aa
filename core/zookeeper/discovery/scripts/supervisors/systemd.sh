# shellcheck shell=sh
# The part of ../find-supervisor.sh that recognizes a systemd unit as the supervisor of the server process $pid.
#
# Being in a unit does not prove that the unit supervises the server. A server that was started by sshd, cron, rc.local or the
# agent of a cluster manager stays in the unit of that launcher.
. ../../process-tree.sh
. ../../systemd-unit.sh
. ./supervisor-checks.sh
: "${pid?}"

# Returns if no unit supervises the server. Otherwise it ends the script, with the unit or with an obstacle.
exit_if_systemd() {
  # This sets $cgroup, and $unit to the system service that holds the process or to nothing. `get_unit_property` and
  # `list_unit_pids` then refer to that unit.
  find_unit "$pid"
  if [ -n "$unit" ] && is_supervising_unit "$unit"; then
    if [ "$(get_unit_property Transient)" = yes ]; then
      exit_with_obstacle "the transient unit $unit, which disappears when it stops"
    fi
    require_no_other_service "the unit $unit" "$(list_unit_pids)"
    exit_with_supervisor systemd "$unit" "$(get_unit_property Restart)"
  fi
  case $cgroup in
    */user@*.service/*.service) exit_with_obstacle "a unit of a user's own systemd (systemctl --user)" ;;
  esac
}

# is_supervising_unit UNIT
# Fails if the unit has merely launched the server.
is_supervising_unit() {
  case $1 in rc-local.service | cloud-*.service) return 1 ;; esac
  main_pid=$(get_unit_property MainPID)
  if [ "$main_pid" != 0 ]; then
    is_self_or_ancestor_of "$main_pid" "$pid"
  else
    # The unit has no main process, as when it is generated from an init script.
    can_unit_stop_server "$(get_unit_property KillMode)" "$(get_unit_property ExecStop)"
  fi
}

# can_unit_stop_server KILL_MODE STOP_COMMAND
# A unit without a main process can end the server only with a stop command, or by killing all of its processes.
can_unit_stop_server() {
  kill_mode=$1 stop_command=$2
  if [ -n "$stop_command" ]; then return 0; fi
  [ "$kill_mode" != process ] && [ "$kill_mode" != none ]
}
