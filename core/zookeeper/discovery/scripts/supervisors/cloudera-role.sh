# shellcheck shell=sh
# The part of supervisord.sh that recognizes a program of Cloudera Manager, whose agent runs its own supervisord. The agent names a
# program NUMBER-ROLE, such as 42-zookeeper-server, and gives it a new number whenever it restarts the role. Only the role lasts.
#
# $pid is the server's process. STATUS is the output of `supervisorctl status`, whose lines begin with a name and a state.
: "${pid?}"

# is_current_cloudera_program NAME STATUS
is_current_cloudera_program() {
  is_started_by_cloudera "$1" && is_current_program_of_role "$1" "$(get_cloudera_role "$1")" "$2"
}

# get_cloudera_role NAME
get_cloudera_role() { printf '%s\n' "${1#*-}"; }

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
