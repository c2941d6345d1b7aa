#!/bin/sh
# Starts the lease, stops the server, and waits until all its threads have stopped. Then prints its `epoch`, its logs, and
# as `window` the bytes of one log from `offset` on, in base64. Prints `refused=REASON` instead on failure.
. ../../../host/safe-paths.sh
. ./fence.sh
. ./logs.sh
: "${attempt?}" "${lease_centiseconds?}" "${data_dir?}" "${log?}" "${offset?}" "${length?}"

has_watchdog() {
  while read -r pid; do ! read_process "$pid" || return 0; done <"$fence/watchdogs"
  return 1
}

if ! lock_fence || ! load_state "$attempt"; then refuse "this attempt has ended"; fi
[ "$state" = armed ] || [ "$state" = frozen ] || refuse "the server is $state"
has_watchdog || refuse "no watchdog is running"
is_same_server || refuse "the server has exited or restarted"
# The lease begins before the signal, because a thread may never stop.
[ "$state" = frozen ] || { read_uptime; deadline=$((now + lease_centiseconds)); save_state frozen; } || exit 1
signal_processes STOP "$processes"
# Unlock before touching the disk, so that a stalled disk cannot keep the watchdogs waiting.
unlock_fence

until has_stopped; do
  has_time_left || refuse "a thread did not stop before the lease expired; check whether its disk hangs"
  sleep 0.001
done

logs=$(list_logs) && printf '%s\n' "$logs" >"$fence/logs" || exit 1
printf '%s\n' "$logs"
# read_bytes PATH OFFSET LENGTH
read_bytes() (
  enter_parent "$1"
  exec dd if="./$file_name" bs=64K iflag=skip_bytes,count_bytes,fullblock,nofollow skip="$2" count="$3" status=none
) 2>/dev/null
epoch=$(read_bytes "$data_dir/$VERSION_DIR/currentEpoch" 0 20)
echo "epoch=${epoch%%[!0-9]*}"
[ -n "$log" ] || exit 0
printf window=
read_bytes "$data_log_dir/$VERSION_DIR/$log" "$offset" "$length" | base64 -w 0
echo
