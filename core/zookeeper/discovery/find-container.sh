# shellcheck shell=sh disable=SC2034 # the variables are used by the scripts that include this file
# A shell function that finds the Docker or Podman container in which a process runs.

# find_container PID
# Sets two variables, which are both empty if the process is in no container:
#   engine      `docker` or `podman`
#   container   the container's id
find_container() {
  engine='' container=''
  if is_in_host_pid_namespace "$1"; then return 0; fi
  runtime_and_id=$(read_container_cgroup "$1")
  if [ -z "$runtime_and_id" ]; then return 0; fi
  if [ "${runtime_and_id% *}" = docker ]; then engine=docker; else engine=podman; fi
  container=${runtime_and_id#* }
}

# read_container_cgroup PID
# Turns a cgroup such as `/system.slice/docker-ID.scope` into `docker ID`. Podman's cgroups give `libpod ID`. Those below
# user@UID.service are skipped, because users can give them any name, including that of root's container.
read_container_cgroup() {
  sed -nE '/\/user@/d; s,.*[/:](docker|libpod)[-/]([0-9a-f]{64}).*,\1 \2,p' "/proc/$1/cgroup" | head -n 1
}

# is_in_host_pid_namespace PID
# Such a process does not count as contained, whatever its cgroup is.
is_in_host_pid_namespace() { [ "/proc/$1/ns/pid" -ef /proc/self/ns/pid ]; }
