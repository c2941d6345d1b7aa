#!/bin/sh
# Makes a freeze permanent: disables the server, blocks its ports, and ends the lease. A server whose ports cannot be
# blocked is killed instead. Prints `refused=REASON` on failure.
#
# The lease applies until the last line. If it ends earlier, a watchdog thaws the server at once, and reverts the changes
# of this script as soon as the script has ended.
. ./fence.sh
. ./logs.sh
. ../../discovery/servers.sh
: "${attempt?}" "${contained_with?}"

# How long the fence of a killed server waits for the operator, who has to start that server if the pin fails.
KILLED_LEASE_CENTISECONDS=60000

require_lease() {
  if ! load_state "$attempt" || [ "$state" != "$1" ] || ! has_time_left; then refuse "the lease has expired"; fi
}

if ! lock_changes || ! lock_fence || ! load_state "$attempt"; then refuse "the lease has expired"; fi
[ "$state" != pinned ] || exit 0
require_lease frozen
is_same_server || refuse "the server has exited or restarted since it was frozen"
save_state pinning || exit 1
unlock_fence

sh "$fence/disable" >/dev/null 2>&1
[ -n "$(sh "$fence/is-disabled")" ] || refuse "the server could not be disabled; check whether its disk is writable"
# The ports are blocked second, so that the clients keep their connections if the disk outlasts the lease.
require_lease pinning
firewall_failure=$(sh "$fence/block" 2>&1) || firewall_failure=failed

# These checks come last, because until now the server could have been continued or started.
require_lease pinning
has_stopped || refuse "the server was continued while it was frozen"
if [ -z "$processes" ]; then
  running=$(servers "$port" "$contained_with") || exit 1
  [ -z "$running" ] || refuse "the server was started in the meantime"
elif [ -n "$firewall_failure" ]; then
  lock_fence && require_lease pinning || exit 1
  deadline=$((now + KILLED_LEASE_CENTISECONDS))
  save_state pinning || exit 1
  kill_server
  unlock_fence
fi
[ "$(list_logs)" = "$(cat "$fence/logs")" ] || refuse "its transaction log has changed since it was read"
lock_fence && require_lease pinning && save_state pinned
