# shellcheck shell=sh
# The part of ../find-supervisor.sh that recognizes runit. runit starts one `runsv` process for each service, in the directory
# that defines the service. The control program `sv` takes that directory as the service's name.
. ../../../../host/process-owner.sh
. ../../process-tree.sh
. ./supervisor-checks.sh

# exit_if_runit ANCESTOR_PID CHILD_PID
# Returns unless this ancestor of the server is `runsv`. Otherwise it ends the script, with the service or with an obstacle.
# CHILD_PID is the ancestor's child that leads to the server. The current directory must be /proc/ANCESTOR_PID.
exit_if_runit() {
  runsv_pid=$1 service_pid=$2
  if [ "$(get_program_name "$runsv_pid")" != runsv ]; then return 0; fi

  user=$(read_process_owner)
  require_supervisor_user "$runsv_pid" "$user"
  sv=$(get_sibling_path "$(readlink ./exe)" sv)
  if ! offer_control_program "$user" "$sv"; then
    sv=sv
    require_trusted_control_program "$user" "$sv"
  fi

  service=$(readlink ./cwd)
  check_path_trusted "$user" "$service" || exit_with_obstacle "the runit service $service, which another user can change"
  case $(run_control_program "$user" "$sv" status "$service") in
    "run: $service: (pid $service_pid)"*) ;;
    *) exit_with_obstacle "runit (pid $runsv_pid), whose \`sv status\` does not report it" ;;
  esac
  require_no_other_service_below "the runit service $service" "$service_pid"
  exit_with_supervisor runit "$service" always
}
