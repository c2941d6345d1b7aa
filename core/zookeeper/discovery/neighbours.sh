# shellcheck shell=sh
# Shell functions that tell whether stopping a server together with the processes around it would also stop another service. The
# server is ZooKeeper, or a consumer such as ClickHouse. Each of those processes is one of:
# - the server itself, or one of its descendants;
# - a *wrapper*, which only starts the server or carries its output, such as a shell or `tee`;
# - a *neighbour*, which is anything else: another service, or a process manager such as pm2.
. ./process-tree.sh

# describe_neighbours SERVER_PID PIDS
# Sets $neighbours to the first three neighbours among the pids, as `nginx (pid 30), java (pid 31)`. Unusual characters in a name
# become `?`.
describe_neighbours() {
  neighbours='' neighbour_count=0
  for neighbour in $2; do
    if is_self_or_ancestor_of "$1" "$neighbour" || is_wrapper_of "$1" "$neighbour"; then continue; fi
    neighbours="${neighbours:+$neighbours, }$(printf %s "$executable_name" | tr -c 'A-Za-z0-9._+-' '?') (pid $neighbour)"
    neighbour_count=$((neighbour_count + 1))
    if [ "$neighbour_count" = 3 ]; then break; fi
  done
}

# is_wrapper_of SERVER_PID PID
# A process that has ended counts as a wrapper too, because stopping it harms nobody. Sets $executable_name if it fails.
is_wrapper_of() {
  # ClickHouse's watchdog is a fork of the server.
  if [ "/proc/$2/exe" -ef "/proc/$1/exe" ] && read_status_field "$1" PPid: && [ "$2" = "$status_value" ]; then return 0; fi
  read_executable_name "$2"
  case $executable_name in
    sh | ash | dash | bash | ksh | zsh | su | runuser | sudo | flock | tini | tini-static | docker-init | dumb-init) return 0 ;;
    sleep | ps | tee | cat | tail | logger | rotatelogs | cronolog) return 0 ;;
    # Cloudera Manager's helpers, which watch a role and redact its output.
    python*) if grep -qszE '(^|/cmf-)(proc_watcher|redactor)$' "/proc/$2/cmdline"; then return 0; fi ;;
  esac
  has_process_ended "$2"
}
