# shellcheck shell=sh
# Shell functions that tell whether stopping a server together with the processes around it would also stop another service. The
# server is ZooKeeper, or a consumer such as ClickHouse. Each of those processes is one of:
# - the server itself, or one of its descendants;
# - a *wrapper*, which only starts the server or carries its output, such as a shell or `tee`;
# - a *neighbour*, which is anything else: another service, or a process manager such as pm2.
. ./process-tree.sh

# describe_neighbours SERVER_PID
# Reads pids from standard input, and describes the first three neighbours among them, as `nginx (pid 30), java (pid 31)`.
describe_neighbours() {
  drop_server_and_descendants "$1" | describe_all_but_wrappers "$1" | head -n 3 | join_with_commas
}

# drop_server_and_descendants SERVER_PID
# Filters a list of pids. Empty lines are dropped too.
drop_server_and_descendants() { grep -vxF -e '' -e "$(list_descendants "$1")"; }

# describe_all_but_wrappers SERVER_PID
# Reads pids, and prints a line such as `nginx (pid 30)` for each. Unusual characters in a name become `?`.
describe_all_but_wrappers() {
  while read -r neighbour; do
    if is_wrapper_of "$1" "$neighbour"; then continue; fi
    echo "$(get_program_name "$neighbour" | tr -c 'A-Za-z0-9._+\n-' '?') (pid $neighbour)"
  done
}

join_with_commas() { paste -sd , - | sed 's/,/, /g'; }

# is_wrapper_of SERVER_PID PID
# A process that has ended counts as a wrapper too, because stopping it harms nobody.
is_wrapper_of() {
  # ClickHouse's watchdog is a fork of the server.
  if [ "/proc/$2/exe" -ef "/proc/$1/exe" ] && [ "$2" = "$(get_parent_pid "$1")" ]; then return 0; fi
  case $(get_program_name "$2") in
    sh | ash | dash | bash | ksh | zsh | su | runuser | sudo | flock | tini | tini-static | docker-init | dumb-init) return 0 ;;
    sleep | ps | tee | cat | tail | logger | rotatelogs | cronolog) return 0 ;;
    # Cloudera Manager's helpers, which watch a role and redact its output.
    python*) if grep -qszE '(^|/cmf-)(proc_watcher|redactor)$' "/proc/$2/cmdline"; then return 0; fi ;;
  esac
  has_process_ended "$2"
}

# has_process_ended PID
# Succeeds if the process is gone, or is a zombie.
has_process_ended() {
  [ ! -d "/proc/$1" ] || grep -qs '^State:.Z' "/proc/$1/status"
}
