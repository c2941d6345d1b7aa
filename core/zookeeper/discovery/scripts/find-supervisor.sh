#!/bin/sh
# Finds what supervises the server process $pid of the user $owner, and confirms it with that supervisor. $owner is empty if the
# process's user is unknown.
#
# Each kind of supervisor has a file in supervisors/, with a function `exit_if_…`. If that kind runs the server, the function
# prints the result and ends the script. Otherwise it returns, and the next kind is tried. The result is one of:
#   kind, unit, restarts   the supervisor. runit and supervisord add `user`, and may add `program`, `config`, `url` and `numbered`
#   obstacle               why the supervisor cannot be used, and `risk` for each of its files that another user can change
#   nothing                if the process has no supervisor
. ../../../host/process-owner.sh
. ../process-tree.sh
. ./supervisors/container.sh
. ./supervisors/runit.sh
. ./supervisors/supervisord.sh
. ./supervisors/systemd.sh
. ./supervisors/init-script.sh
: "${pid?}" "${owner?}"

main() {
  find_ancestors "$pid"
  lineage=$ancestors
  if ! enter_server_process; then
    echo "pid $pid has ended" >&2
    exit 1
  fi
  exit_if_container
  exit_if_ancestor_supervises "$lineage"
  cd / || exit 1
  exit_if_systemd
  exit_if_init_script
}

# Changes to the server's directory in /proc. Fails if the process has ended, or if another user's process has taken its pid.
enter_server_process() {
  if [ -n "$owner" ]; then
    enter_process "$pid" "$owner"
  else
    cd "/proc/$pid" 2>/dev/null || return 1
  fi
}

# exit_if_ancestor_supervises LINEAGE
# Looks for runit and supervisord. LINEAGE has the pids of the server's parent, of its parent, and so on up to init.
#
# Each ancestor is inspected from within its directory in /proc. Unlike the path /proc/PID, the current directory stays tied to
# one process, even if that process ends and another one takes its pid.
exit_if_ancestor_supervises() {
  child=$pid
  for ancestor in $1; do
    cd "/proc/$ancestor" 2>/dev/null || break
    read_executable_name "$ancestor"
    exit_if_runit "$ancestor" "$child"
    exit_if_supervisord "$ancestor" "$child"
    child=$ancestor
  done
}

main
