# shellcheck shell=sh
# The part of ../find-supervisor.sh that recognizes supervisord as the supervisor of the server process $pid.
#
# supervisord calls each of its services a *program*. To start and stop the server later, we need the name of its program, and a
# way for supervisorctl to reach supervisord. Two ways are tried, until `supervisorctl status` lists the program:
# 1. `supervisorctl -c FILE`, with each configuration file that may be supervisord's;
# 2. `supervisorctl -s URL`, with the address that supervisord puts into the environment of its programs.
#
# `exit_if_supervisord` assigns four variables, which the other functions only read:
#   supervisord_pid   the process of supervisord
#   program_pid       its child that leads to the server
#   user              the user of supervisord, as whom supervisorctl runs
#   supervisorctl     the path or the name of supervisorctl
. ../../../../host/process-owner.sh
. ./supervisor-checks.sh
. ./supervisord-process.sh
: "${pid?}"

# exit_if_supervisord ANCESTOR_PID CHILD_PID
# Returns unless this ancestor of the server is supervisord. Otherwise it ends the script, with the program or with an obstacle.
# The current directory must be /proc/ANCESTOR_PID.
exit_if_supervisord() {
  supervisord_pid=$1 program_pid=$2
  script=$(find_supervisord_script "$supervisord_pid") || return 0

  user=$(read_process_owner)
  require_supervisor_user "$supervisord_pid" "$user"
  supervisorctl=$(get_sibling_path "$script" supervisorctl)
  if ! offer_control_program "$user" "$supervisorctl"; then
    supervisorctl=supervisorctl
    require_trusted_control_program "$user" "$supervisorctl"
  fi

  url=$(read_supervisord_url)
  # A configuration file can name Python functions that supervisorctl then calls. One of the files tried lies beside the socket
  # in the URL, which the server's user can forge. So a file must have a plain path, and must be trusted.
  for config in $(list_supervisord_configs "$script" "$url" | select_plain_paths); do
    check_path_trusted "$user" "$config" || continue
    exit_if_config_works "$config"
  done
  exit_if_url_works "$url"
  exit_with_obstacle "supervisord (pid $supervisord_pid), for which no supervisorctl reports it, using files that only $user can change"
}

# Prints SUPERVISOR_SERVER_URL from the environment of the program, or else from that of the server.
read_supervisord_url() {
  cat "/proc/$program_pid/environ" "/proc/$pid/environ" | tr '\0' '\n' | sed -n 's/^SUPERVISOR_SERVER_URL=//p' | head -n 1
}

# Passes on the lines that are absolute paths without spaces, wildcards or other unusual characters.
select_plain_paths() { LC_ALL=C grep -axE '/[[:alnum:]_/@.+-]+'; }

# exit_if_config_works FILE
exit_if_config_works() {
  config=$1
  status=$(run_supervisorctl -c "$config" status)
  name=$(find_program_name "$status" -c "$config") || return 0
  print_field config "$config"
  exit_with_program "$name" "$status"
}

# exit_if_url_works URL
# Only an address on this host is tried.
exit_if_url_works() {
  url=$1
  case $url in
    unix:///* | http://127.0.0.1:* | http://localhost:*) ;;
    *) return 0 ;;
  esac
  status=$(run_supervisorctl -s "$url" status)
  name=$(find_program_name "$status" -s "$url") || return 0
  case $url in
    unix:*)
      check_path_trusted "$user" "${url#unix://}" ||
        exit_with_obstacle "supervisord (pid $supervisord_pid), whose socket another user can replace"
      ;;
  esac
  print_field url "$url"
  exit_with_program "$name" "$status"
}

run_supervisorctl() { run_control_program "$user" "$supervisorctl" "$@"; }

# find_program_name STATUS OPTION VALUE
# Prints the name of the program whose process is $program_pid, and fails if there is none. STATUS is the output of
# `supervisorctl OPTION VALUE status`, with lines such as:
#   zookeeper   RUNNING   pid 30, uptime 0:01:00
#   kafka       STARTING
find_program_name() {
  running_name=$(echo "$1" | awk -v pid="$program_pid," '$3 == "pid" && $4 == pid { print $1 }')
  if [ -n "$running_name" ]; then
    printf '%s\n' "$running_name"
    return 0
  fi
  # The line of a program that is starting has no pid, so supervisorctl is asked for it.
  for starting_name in $(echo "$1" | awk '$2 == "STARTING" { print $1 }'); do
    if [ "$(run_supervisorctl "$2" "$3" pid "$starting_name")" = "$program_pid" ]; then
      printf '%s\n' "$starting_name"
      return 0
    fi
  done
  return 1
}

# exit_with_program NAME STATUS
# Cloudera Manager names a program NUMBER-ROLE, such as 42-zookeeper-server, and gives it a new number whenever it restarts the
# role. Such a program is reported by its role alone, together with the field `numbered`.
exit_with_program() {
  name=$1 status=$2
  require_no_other_service_below "the supervisord program $name" "$program_pid"
  role=${name#*-}
  if is_started_by_cloudera "$name" && is_current_program_of_role "$name" "$role" "$status"; then
    echo numbered=yes
    exit_with_supervisor supervisord "$role" always
  fi
  exit_with_supervisor supervisord "$name" always
}

# is_started_by_cloudera NAME
# Succeeds if the server's arguments or environment mention the directory that Cloudera Manager's agent creates for the program.
is_started_by_cloudera() {
  # This script's text can be on a shell's command line, and find-management-signs.sh searches all command lines for the agent's
  # name. The brackets keep it from finding that name here.
  grep -qszE "clouder[a]-scm-agent/process/$1(/|\$)" "/proc/$pid/cmdline" "/proc/$pid/environ"
}

# is_current_program_of_role NAME ROLE STATUS
# Succeeds if the program has the highest number of its role, and no other program of that role runs.
is_current_program_of_role() (
  name=$1 role=$2 status=$3
  newest_name=$(echo "$status" | awk '{ print $1 }' | grep -xE "[0-9]+-$role" | sort -n | tail -n 1)
  running_count=$(echo "$status" | grep -cE "^[0-9]+-$role +(RUNNING|STARTING)")
  [ "$newest_name" = "$name" ] && [ "$running_count" = 1 ]
)
