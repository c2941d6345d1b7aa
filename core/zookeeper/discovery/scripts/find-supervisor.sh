#!/bin/sh
# Prints `kind`, `unit` and `restarts` of the supervisor that runs a process, if it has one. Unless that is systemd or
# a container engine, it also prints the pid of the process's `parent`.
: "${pid?}"

report() { printf 'kind=%s\nunit=%s\nrestarts=%s\n' "$@"; exit 0; }
get_parent_pid() { sed -n 's/^PPid:[[:space:]]*//p' "/proc/$1/status"; }

# is_wrapper_of SERVER_PID PID
# A wrapper may share the server's unit, because it only starts the server or carries its output. Anything else is a
# process manager such as pm2, or another service, which `systemctl stop` would stop together with the server.
is_wrapper_of() {
  # ClickHouse's watchdog is a fork of the server.
  [ ! "/proc/$2/exe" -ef "/proc/$1/exe" ] || [ "$2" != "$parent" ] || return 0
  program=$(readlink "/proc/$2/exe" || cat "/proc/$2/comm") 2>/dev/null
  program=${program% (deleted)}
  case ${program##*/} in sh|ash|dash|bash|ksh|zsh|su|runuser|sudo|flock|sleep|tee|cat|tail|logger|rotatelogs|cronolog) return 0 ;; esac
  [ ! -d "/proc/$2" ] || grep -qs '^State:.Z' "/proc/$2/status"
}

# descends_from ANCESTOR_PID PID
descends_from() {
  ancestor=$2
  while [ "${ancestor:-0}" -gt 1 ] && [ "$ancestor" != "$1" ]; do ancestor=$(get_parent_pid "$ancestor" 2>/dev/null); done
  [ "$ancestor" = "$1" ]
}

is_alone_in_unit() {
  grep -lsF "/$unit" /proc/[0-9]*/cgroup | while read -r member; do
    member=${member%/cgroup}
    descends_from "$1" "${member##*/}" || is_wrapper_of "$1" "${member##*/}" || exit 1
  done
}

parent=$(get_parent_pid "$pid") || exit 1

# Users can give a cgroup below user@UID.service any name, including that of root's container.
container=$(sed -nE '/\/user@/d; s,.*[/:](docker|libpod)[-/]([0-9a-f]{64}).*,\1 \2,p' "/proc/$pid/cgroup" | head -n 1)
if [ -n "$container" ] && [ "$(readlink "/proc/$pid/ns/pid")" != "$(readlink /proc/self/ns/pid)" ]; then
  engine=docker
  [ "${container% *}" = docker ] || engine=podman
  shown=$("$engine" inspect -f '{{.HostConfig.AutoRemove}} {{.Name}} {{.HostConfig.RestartPolicy.Name}}' "${container#* }") || exit 1
  # shellcheck disable=SC2086 # three words
  set -- $shown
  # A container that is removed on exit (--rm) cannot be restarted, so its engine is not reported as a supervisor.
  [ "$1" = true ] || report "$engine" "${2#/}" "${3:-no}"
  exit 0
fi

unit=$(sed -n 's|.*/\([^/]*\.service\)$|\1|p' "/proc/$pid/cgroup" | head -n 1)
if [ -n "$unit" ] && [ -d /run/systemd/system ]; then
  shown=$(systemctl show -p MainPID -p Restart "$unit") || exit 1
  main=$(echo "$shown" | sed -n 's/^MainPID=//p')
  # A process that was started from a login or by cron is in that daemon's unit, but is not its main process.
  if { [ "$main" = "$pid" ] || { [ "$main" = "$parent" ] && is_wrapper_of "$pid" "$main"; }; } && is_alone_in_unit "$pid"; then
    report systemd "$unit" "$(echo "$shown" | sed -n 's/^Restart=//p')"
  fi
fi

echo "parent=$parent"
case $(cat "/proc/$parent/comm" 2>/dev/null) in
  runsv) report runit "$(readlink "/proc/$parent/cwd")" always ;;
  supervisord)
    read_supervisor_name() { tr '\0' '\n' < "/proc/$2/environ" | sed -n "s/^SUPERVISOR_$1_NAME=//p"; }
    report supervisord "$(read_supervisor_name GROUP "$pid"):$(read_supervisor_name PROCESS "$pid")" always ;;
esac
