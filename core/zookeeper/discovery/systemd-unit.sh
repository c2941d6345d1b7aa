# shellcheck shell=sh
# Shell functions that find the systemd unit which contains a process. Call `find_unit` first. It sets these variables, and the
# functions `read_unit_property` and `find_unit_pids` then refer to the unit that it has found:
#   cgroup            the process's place in systemd's hierarchy, such as /system.slice/zookeeper.service
#   unit              the system service that contains the process, such as zookeeper.service, or nothing
#   unit_properties   the output of `systemctl show` for that unit
. ../../host/builtins.sh

# find_unit PID
# Ends the script if systemctl fails.
find_unit() {
  read_service_cgroup "$1"
  unit=
  [ -d /run/systemd/system ] || return 0
  # A unit of a user's own systemd is no system service.
  case $cgroup in */user@*) return 0 ;; esac
  # Turns `/system.slice/zookeeper.service/payload` into `zookeeper.service`.
  case $cgroup/ in */?*.service/*) unit=$cgroup/ ;; *) return 0 ;; esac
  unit=${unit%.service/*}.service
  unit=${unit##*/}

  unit_properties=$(systemctl show -p ControlGroup -p MainPID -p Restart -p KillMode -p ExecStop -p Transient -- "$unit") || exit 1
  # The name counts only if systemd confirms that the unit's cgroup contains the process.
  read_unit_property ControlGroup
  if ! cgroup_contains "$property" "$cgroup"; then unit=; fi
}

# read_service_cgroup PID
# Sets $cgroup to the path in the line `0::/system.slice/zookeeper.service` (cgroup v2), or `1:name=systemd:/system.slice/…` (v1).
# It is empty unless that path has a service in it.
read_service_cgroup() {
  while IFS=: read -r hierarchy controllers cgroup; do
    case $hierarchy:$controllers in 0: | *:name=systemd) ;; *) continue ;; esac
    case $cgroup in *.service*) return 0 ;; esac
  done <"/proc/$1/cgroup" || :
  cgroup=''
}

# cgroup_contains UNIT_CGROUP PROCESS_CGROUP
# Fails if UNIT_CGROUP is empty. PROCESS_CGROUP may have a prefix, as it does if the host is itself a container.
cgroup_contains() {
  [ -n "$1" ] || return 1
  case $2/ in
    *"$1"/*) return 0 ;;
    *) return 1 ;;
  esac
}

# read_unit_property NAME
# Sets $property to the first value of one of the properties that `find_unit` asks for, or to nothing.
read_unit_property() {
  property=$newline$unit_properties
  case $property in *"$newline$1="*) property=${property#*"$newline$1="} ;; *) property='' ;; esac
  property=${property%%"$newline"*}
}

# Sets $unit_pids to all processes in the unit.
find_unit_pids() {
  unit_pids=''
  # shellcheck disable=SC2013 # grep prints paths such as /proc/30/cgroup
  for cgroup_file in $(grep -lsF "/$unit" /proc/[0-9]*/cgroup); do
    cgroup_file=${cgroup_file%/cgroup}
    unit_pids="$unit_pids ${cgroup_file##*/}"
  done
}
