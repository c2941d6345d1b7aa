# shellcheck shell=sh disable=SC2034 # the variables are used by the scripts that include this file
# Shell functions that relate a server's process to the processes around it, its systemd unit and its container.

# get_parent_pid PID
get_parent_pid() { sed -n 's/^PPid:[[:space:]]*//p' "/proc/$1/status" 2>/dev/null; }

# get_program_name PID
# Prints the file name of the process's executable, such as `java`, even if an update has deleted that file.
get_program_name() {
  program=$(readlink "/proc/$1/exe" || cat "/proc/$1/comm") 2>/dev/null
  program=${program% (deleted)}
  printf '%s\n' "${program##*/}"
}

# list_ancestors PID
# Prints the process itself, then its parent, and so on up to init.
list_ancestors() (
  while [ "${1:-0}" -gt 0 ]; do
    echo "$1"
    set -- "$(get_parent_pid "$1")"
  done
)

# is_self_or_ancestor_of ANCESTOR_PID PID
is_self_or_ancestor_of() { list_ancestors "$2" | grep -qxF -e "$1"; }

# list_descendants PID
# Prints the process itself and all of its descendants.
list_descendants() {
  # Each line of grep's output reads `/proc/PID/status:PPid: PARENT_PID`.
  grep -sH '^PPid:' /proc/[0-9]*/status | awk -v root="$1" '
    {
      count = split($1, path, "/")
      parent[path[count - 1]] = $2
    }
    END {
      for (pid in parent) {
        ancestor = pid
        while (ancestor != root && ancestor in parent) ancestor = parent[ancestor]
        if (ancestor == root) print pid
      }
    }'
}

# is_wrapper_of SERVER_PID PID
# A wrapper only starts the server or carries its output. Anything else is a process manager such as pm2, or another
# service. A process that has ended counts as a wrapper.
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

# describe_neighbours SERVER_PID
# Reads pids from standard input, and describes the first three that belong to another service, as
# `nginx (pid 30), java (pid 31)`. Unusual characters in a name become `?`.
describe_neighbours() {
  grep -vxF -e '' -e "$(list_descendants "$1")" | while read -r neighbour; do
    if is_wrapper_of "$1" "$neighbour"; then continue; fi
    echo "$(get_program_name "$neighbour" | tr -c 'A-Za-z0-9._+\n-' '?') (pid $neighbour)"
  done | head -n 3 | paste -sd , - | sed 's/,/, /g'
}

# find_unit PID
# Sets `cgroup` to the process's place in systemd's hierarchy, and `unit` to the system service that holds it, if any.
find_unit() {
  # The line is `0::/system.slice/zookeeper.service` with cgroup v2, and `1:name=systemd:/…` with v1.
  cgroup=$(sed -nE 's/^([0-9]+:name=systemd|0:)://p' "/proc/$1/cgroup" | grep -m 1 -F .service)
  unit=
  [ -d /run/systemd/system ] || return 0
  # A unit of a user's own systemd is no system service.
  case $cgroup in */user@*) return 0 ;; esac
  # The unit is the last component of the path that ends in `.service`.
  unit=$(echo "$cgroup" | sed -nE 's,.*/([^/]+\.service)(/.*)?$,\1,p')
  [ -n "$unit" ] || return 0
  properties=$(systemctl show -p ControlGroup -p MainPID -p Restart -p KillMode -p ExecStop -p Transient -- "$unit") || exit 1
  # The name counts only if systemd confirms that the unit's cgroup contains the process. An empty answer would match
  # every cgroup, so a literal `?` takes its place.
  unit_cgroup=$(get_unit_property ControlGroup)
  case $cgroup/ in
    *"${unit_cgroup:-?}"/*) ;;
    *) unit= ;;
  esac
}

# get_unit_property NAME
# Prints one of the properties that `find_unit` has read.
get_unit_property() { echo "$properties" | sed -n "s/^$1=//p"; }

# Prints the pids of all processes in the unit that `find_unit` has found.
list_unit_pids() { grep -lsF "/$unit" /proc/[0-9]*/cgroup | sed -E 's,.*/([0-9]+)/cgroup$,\1,'; }

# find_container PID
# Sets `engine` and `container` (its id), or leaves `container` empty.
find_container() {
  # Turns a cgroup such as `/system.slice/docker-ID.scope` into `docker ID`. Those below user@UID.service are skipped, because
  # users can give them any name, including that of root's container.
  container=$(sed -nE '/\/user@/d; s,.*[/:](docker|libpod)[-/]([0-9a-f]{64}).*,\1 \2,p' "/proc/$1/cgroup" | head -n 1)
  if [ "${container% *}" = docker ]; then engine=docker; else engine=podman; fi
  container=${container#* }
  # A process in the host's own pid namespace does not count as contained.
  if [ "$(readlink "/proc/$1/ns/pid")" = "$(readlink /proc/self/ns/pid)" ]; then container=; fi
}
