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
  # This sets $cgroup, and $unit to the system service that holds the process or to nothing. `read_unit_property` and
  # `find_unit_pids` then refer to that unit.
  find_unit "$pid"
  if [ -n "$unit" ] && is_supervising_unit "$unit"; then
    read_unit_property Transient
    if [ "$property" = yes ]; then
      exit_with_obstacle "the transient unit $unit, which disappears when it stops"
    fi
    find_unit_pids
    require_no_other_service "the unit $unit" "$unit_pids"
    read_unit_property Restart
    exit_with_supervisor systemd "$unit" "$property"
  fi
  case $cgroup in
    */user@*.service/*.service) exit_with_obstacle "a unit of a user's own systemd (systemctl --user)" ;;
  esac
}

# is_supervising_unit UNIT
# Fails if the unit has merely launched the server.
is_supervising_unit() {
  case $1 in rc-local.service | cloud-*.service) return 1 ;; esac
  read_unit_property MainPID
  if [ "$property" != 0 ]; then is_self_or_ancestor_of "$property" "$pid"; else can_unit_stop_server; fi
}

# A unit without a main process, as when it is generated from an init script, can end the server only with a stop command, or by
# killing all of its processes.
can_unit_stop_server() {
  read_unit_property ExecStop
  if [ -n "$property" ]; then return 0; fi
  read_unit_property KillMode
  [ "$property" != process ] && [ "$property" != none ]
}
