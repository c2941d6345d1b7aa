# shellcheck shell=sh
# Shell functions that find the systemd unit which contains a process. Call `find_unit` first. It sets these variables, and the
# functions `get_unit_property` and `list_unit_pids` then refer to the unit that it has found:
#   cgroup            the process's place in systemd's hierarchy, such as /system.slice/zookeeper.service
#   unit              the system service that contains the process, such as zookeeper.service, or nothing
#   unit_properties   the output of `systemctl show` for that unit

# find_unit PID
# Ends the script if systemctl fails.
find_unit() {
  cgroup=$(read_service_cgroup "$1")
  unit=
  [ -d /run/systemd/system ] || return 0
  # A unit of a user's own systemd is no system service.
  case $cgroup in */user@*) return 0 ;; esac
  unit=$(get_last_service_name "$cgroup")
  [ -n "$unit" ] || return 0

  unit_properties=$(systemctl show -p ControlGroup -p MainPID -p Restart -p KillMode -p ExecStop -p Transient -- "$unit") || exit 1
  # The name counts only if systemd confirms that the unit's cgroup contains the process.
  if ! cgroup_contains "$(get_unit_property ControlGroup)" "$cgroup"; then unit=; fi
}

# read_service_cgroup PID
# Prints the path from the line `0::/system.slice/zookeeper.service` (cgroup v2), or `1:name=systemd:/system.slice/…` (v1).
# Prints nothing unless that path has a service in it.
read_service_cgroup() { sed -nE 's/^([0-9]+:name=systemd|0:)://p' "/proc/$1/cgroup" | grep -m 1 -F .service; }

# get_last_service_name CGROUP
# Turns `/system.slice/zookeeper.service/payload` into `zookeeper.service`.
get_last_service_name() { echo "$1" | sed -nE 's,.*/([^/]+\.service)(/.*)?$,\1,p'; }

# cgroup_contains UNIT_CGROUP PROCESS_CGROUP
# Fails if UNIT_CGROUP is empty. PROCESS_CGROUP may have a prefix, as it does if the host is itself a container.
cgroup_contains() {
  [ -n "$1" ] || return 1
  case $2/ in
    *"$1"/*) return 0 ;;
    *) return 1 ;;
  esac
}

# get_unit_property NAME
# NAME is one of the properties that `find_unit` asks for.
get_unit_property() { echo "$unit_properties" | sed -n "s/^$1=//p"; }

# Prints the pids of all processes in the unit. grep prints paths such as /proc/30/cgroup, from which sed takes the pid.
list_unit_pids() { grep -lsF "/$unit" /proc/[0-9]*/cgroup | sed -E 's,.*/([0-9]+)/cgroup$,\1,'; }
