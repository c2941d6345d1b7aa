#!/bin/sh
# Prints `outside=yes` if the process $pid certainly runs in none of the systemd units in the arguments. Neither a target
# nor a unit that starts a container has the process in its cgroup, so such units are not checked. A host without
# systemd is refused by check-commands.sh.
: "${pid?}"

if [ ! -d /run/systemd/system ]; then exit 0; fi
# A process in another pid namespace runs in a container.
if [ ! "/proc/$pid/ns/pid" -ef /proc/self/ns/pid ]; then exit 0; fi
for unit in "$@"; do
  # The unit's full name, such as `Id=zookeeper.service`.
  id=$(systemctl show -p Id "$unit") || exit 1
  case $id in
    *.service) if grep -qF "/${id#Id=}" "/proc/$pid/cgroup"; then exit 0; fi ;;
    *) exit 0 ;;
  esac
done
echo outside=yes
