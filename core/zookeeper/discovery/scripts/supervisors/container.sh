# shellcheck shell=sh
# The part of ../find-supervisor.sh that recognizes a Docker or Podman container as the supervisor of the server process $pid.
. ../../find-container.sh
. ../../process-tree.sh
. ./supervisor-checks.sh
: "${pid?}"

# Returns if the server is in no container. Otherwise it ends the script, with the container or with an obstacle.
exit_if_container() {
  # This sets $container to the container's id or to nothing, and $engine to `docker` or `podman`.
  find_container "$pid"
  if [ -z "$container" ]; then return 0; fi

  fields=$(inspect_container "$engine" "$container") || exit 1
  # Split the fields into words, without expanding wildcards.
  set -f
  # shellcheck disable=SC2086
  set -- $fields
  set +f
  main_pid=$1 is_removed_on_stop=$2 name=${3#/} restart_policy=$4

  is_self_or_ancestor_of "$main_pid" "$pid" || exit_with_obstacle "the container $name, but is not started by it"
  if [ "$is_removed_on_stop" = true ]; then
    exit_with_obstacle "the container $name, which is removed when it stops (--rm)"
  fi
  if has_orchestrator_label "$fields"; then
    exit_with_obstacle "the container $name, which an orchestrator replaces when it stops"
  fi
  require_no_other_service "the container $name" "$(list_descendants "$main_pid")"
  exit_with_supervisor "$engine" "$name" "$restart_policy"
}

# inspect_container ENGINE ID
# Prints the main pid, whether the container is removed when it stops, its name, its restart policy, and the names of its labels.
# For example: `4711 false /zookeeper always org.opencontainers.image.version`.
inspect_container() {
  settings='{{.State.Pid}} {{.HostConfig.AutoRemove}} {{.Name}} {{or .HostConfig.RestartPolicy.Name "no"}}'
  labels='{{range $name, $_ := .Config.Labels}} {{$name}}{{end}}'
  "$1" inspect -f "$settings$labels" "$2"
}

# has_orchestrator_label FIELDS
# Succeeds if Kubernetes or Docker Swarm manages the container.
has_orchestrator_label() {
  case "$1 " in
    *" io.kubernetes.pod.name "* | *" com.docker.swarm.task.id "*) return 0 ;;
    *) return 1 ;;
  esac
}
