#!/bin/sh
# Prints `affected=TEXT` for the other services that would end if the server with the process id $pid were stopped. The
# arguments are the words of the stop command, which is not run. A service is affected if it shares the server's container,
# shares its systemd unit, or depends on that unit.
#
# The included files provide these functions:
#   find_container PID        sets $container, which is empty if there is none, and $engine, such as `docker`
#   find_unit PID             sets $unit, which is empty if there is none
#   read_unit_property NAME   sets $property from the unit that find_unit has found
#   find_unit_pids            sets $unit_pids to the processes of that unit
#   list_descendants PID      prints a process and its descendants
#   describe_neighbours       sets $neighbours to the processes in a list that are not part of the server
. ../../../../zookeeper/discovery/find-container.sh
. ../../../../zookeeper/discovery/neighbours.sh
. ../../../../zookeeper/discovery/process-tree.sh
. ../../../../zookeeper/discovery/systemd-unit.sh
: "${pid?}"

# The words of the stop command, one on each line, and without directories: `/usr/bin/docker` becomes `docker`.
command_words=$newline
for word; do command_words=$command_words${word##*/}$newline; done

main() {
  find_container "$pid"
  if [ -n "$container" ] && stops_container "$engine"; then
    main_pid=$("$engine" inspect -f '{{.State.Pid}}' "$container") || exit 1
    report_neighbours "$(list_descendants "$main_pid")" "in the same container"
  fi

  find_unit "$pid"
  if [ -n "$unit" ] && stops_unit "$unit"; then
    if kills_all_processes "$unit"; then find_unit_pids && report_neighbours "$unit_pids" "in the unit $unit"; fi
    report_dependent_units "$unit"
  fi
}

# command_has_word WORD
# A unit may be written with or without `.service`.
command_has_word() {
  case $command_words in
    *"$newline$1$newline"* | *"$newline${1%.service}$newline"*) return 0 ;;
    *) return 1 ;;
  esac
}

# stops_container ENGINE
# A command such as `docker exec zk zkServer.sh stop` stops only the server inside, and not the container.
stops_container() { command_has_word "$1" && ! command_has_word exec; }

# stops_unit UNIT
# A unit stops if the command names it, and also when its main process exits, whichever command has ended that process.
stops_unit() {
  read_unit_property MainPID
  command_has_word "$1" || [ "$property" = "$pid" ]
}

# kills_all_processes UNIT
# With KillMode `process` or `none`, systemd spares the unit's other processes. But a command that names the unit may end them
# anyway, through the unit's ExecStop or with `systemctl kill`, so for such a command we assume the worst.
kills_all_processes() {
  if command_has_word "$1"; then return 0; fi
  read_unit_property KillMode
  case $property in
    process | none) return 1 ;;
    *) return 0 ;;
  esac
}

# report_neighbours PIDS PLACE
# Prints a line such as `affected=nginx (pid 30) PLACE` if any belong to another service.
report_neighbours() {
  describe_neighbours "$pid" "$1"
  if [ -n "$neighbours" ]; then echo "affected=$neighbours $2"; fi
}

# report_dependent_units UNIT
# Reports the running services that depend on the unit, directly or through other units such as targets. This is a
# breadth-first search, in which $frontier and $seen have one unit on each line.
report_dependent_units() {
  frontier=$1 seen=$1
  while [ -n "$frontier" ]; do
    frontier=$(list_direct_dependents "$frontier" | drop_lines "$seen" | sort -u)
    seen=$(printf '%s\n%s' "$seen" "$frontier")
    for dependent in $frontier; do
      if is_running_service "$dependent"; then echo "affected=$dependent, which depends on $1"; fi
    done
  done
}

# list_direct_dependents UNITS
# Prints, one on each line, the units to which a stop or an automatic restart of these units propagates. systemctl prints
# lines such as `RequiredBy=kafka.service app.target`, or `BoundBy=` if there are none.
list_direct_dependents() {
  # shellcheck disable=SC2086 # one word for each unit
  systemctl show -p RequiredBy -p RequisiteOf -p BoundBy -p ConsistsOf -p PropagatesStopTo -- $1 |
    sed 's/^[^=]*=//' | tr ' ' '\n' | grep .
}

# drop_lines LINES
# Copies its input without these lines. grep takes each line of a pattern as a pattern of its own.
drop_lines() { grep -vxF -e "$1"; }

# is_running_service UNIT
is_running_service() {
  case $1 in
    *.service) systemctl -q is-active -- "$1" ;;
    *) return 1 ;;
  esac
}

main
