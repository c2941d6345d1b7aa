# shellcheck shell=sh
# The functions that all kinds of supervisor share (see ../find-supervisor.sh). They
# 1. print the script's result;
# 2. check that stopping the server, whose process is $pid, would stop no other service;
# 3. run a supervisor's *control program*, `sv` or `supervisorctl`, without letting another user gain rights.
#
# Functions named `exit_with_…` end the script. Those named `require_…` end it with an obstacle if their check fails.
. ../../../../host/print-field.sh
. ../../../../host/run-as.sh
. ../../neighbours.sh
. ../../process-tree.sh
: "${pid?}"

# 1. The result

# exit_with_supervisor KIND UNIT RESTARTS
# UNIT is the supervisor's name for the server. RESTARTS is its restart policy, which is `no` if it never restarts the server.
exit_with_supervisor() {
  print_field kind "$1"
  print_field unit "$2"
  print_field restarts "$3"
  exit 0
}

# exit_with_obstacle TEXT
# Says why the supervisor that runs the server cannot be used. TEXT completes "the server runs in".
exit_with_obstacle() {
  print_field obstacle "$1"
  exit 0
}

# 2. Other services

# require_no_other_service DESCRIPTION PIDS
# PIDS are the processes that the supervisor would stop. DESCRIPTION is a phrase like `the unit zk.service`.
require_no_other_service() {
  describe_neighbours "$pid" "$2"
  if [ -n "$neighbours" ]; then exit_with_obstacle "$1, which also runs $neighbours"; fi
}

# require_no_other_service_below DESCRIPTION CHILD_PID
# The same check for a supervisor that would stop its child CHILD_PID and all descendants of that child.
#
# The processes that lead from that child to the server are *launchers*, such as a start script. A launcher is harmless, unless
# its purpose is to run other programs, as with cron or sshd.
require_no_other_service_below() {
  description=$1 child_pid=$2
  launchers=' '
  find_ancestors "$pid"
  for launcher in "$pid" $ancestors; do
    launchers="$launchers$launcher "
    read_executable_name "$launcher"
    case $executable_name in
      sshd* | cron | crond | atd | tmux | screen* | runsvdir | systemd)
        exit_with_obstacle "$description, which runs $executable_name"
        ;;
    esac
    if [ "$launcher" = "$child_pid" ]; then break; fi
  done
  other_descendants=''
  for descendant in $(list_descendants "$child_pid"); do
    case $launchers in *" $descendant "*) ;; *) other_descendants="$other_descendants $descendant" ;; esac
  done
  require_no_other_service "$description" "$other_descendants"
}

# 3. The control program
#
# The paths of the control program and of its files are taken from the supervisor's process, whose USER can choose them. So the
# program runs only as that user, and only with files that are *trusted*: nobody but root and USER can change them.

# require_known_user SUPERVISOR_PID USER
# An empty USER, which means that the user is unknown, is an obstacle.
require_known_user() {
  if [ -z "$2" ]; then exit_with_obstacle "a supervisor (pid $1) whose user is unknown"; fi
}

# select_control_program USER DAEMON_PATH NAME
# Sets `control_program`. It prefers the program NAME that lies beside the supervisor's daemon, and then prints its path as the
# field `program`. Otherwise it takes NAME from the PATH, and ends the script with an obstacle if that program is not trusted.
select_control_program() {
  control_program=$(get_sibling_path "$2" "$3")
  if is_sibling_preferable "$1" "$control_program"; then
    print_field program "$control_program"
    return 0
  fi
  control_program=$3
  check_program_trusted "$1" "$control_program" || exit_with_obstacle "a supervisor whose $control_program another user can change"
}

# get_sibling_path PATH NAME
# Prints the absolute path of NAME in the directory of PATH: /opt/venv/bin/supervisord gives /opt/venv/bin/NAME.
get_sibling_path() {
  printf '%s/%s\n' "$(cd "${1%/*}" 2>/dev/null && pwd)" "$2"
}

# is_sibling_preferable USER PATH
# Succeeds if the program at PATH exists, is trusted, and is not the one that the shell finds under the same name anyway.
is_sibling_preferable() (
  trusted_user=$1 sibling=$2
  [ -x "$sibling" ] || exit 1
  if [ "$sibling" -ef "$(command -v "${sibling##*/}")" ]; then exit 1; fi
  check_program_trusted "$trusted_user" "$sibling"
)

# run_control_program USER PROGRAM ARGUMENT…
# Prints the program's output and its errors.
run_control_program() (
  control_user=$1
  shift
  cd / && run_as "$control_user" timeout 20 "$@"
) < /dev/null 2>&1

# check_path_trusted USER PATH
# Succeeds if PATH exists and is trusted. Prints a field `risk` for each part of the path that another user can change. If the
# script ends with an obstacle, those fields tell the operator what to fix.
check_path_trusted() {
  [ -e "$2" ] || return 1
  fail_if_risks "$(print_path_risks "$1" "$2")"
}

# check_program_trusted USER PROGRAM
# Like `check_path_trusted`, for a program and its interpreter. A program that does not exist passes.
check_program_trusted() {
  fail_if_risks "$(print_program_risks "$1" "$2")"
}

# fail_if_risks RISK_LINES
# Prints the lines and fails, unless there are none.
fail_if_risks() {
  if [ -z "$1" ]; then return 0; fi
  printf '%s\n' "$1"
  return 1
}
