#!/bin/sh
# Stops a meta server, waits, and starts it again, or runs the part of that sequence that `task` names. See
# restart-command.ts for the protocol. Prints nothing. The file `result` receives `done`, or a failure with its details
# on the following lines.
#
# Descriptor 8 holds the lock on the file `runs`, so it is closed before any of the user's commands is run.
. ../../../host/flush.sh
. ../../../host/sockets.sh
. ../../../host/relay-output.sh
. ../../../zookeeper/server/await-stop-command.sh
. ../../../zookeeper/server/stop-server.sh
: "${directory?}" "${task?}" "${meta_port?}" "${config_path?}" "${auto_restart_config?}" "${start_command?}" "${stop_command?}"
: "${stop_seconds?}" "${auto_restart_seconds?}" "${start_seconds?}"

finish() { printf '%s\n' "$@" > "$directory/result"; exit 0; }
# Sets `now` to the hundredths of a second since boot. Unlike the wall clock, this never jumps.
read_clock() { read -r now _ < /proc/uptime; now=${now%.*}${now#*.}; }
# shellcheck disable=SC2317 # called by relay_output
start_meta() { printf '%s' "$1" | timeout -k 3 "$start_seconds" sh -c 'eval "$(cat)" < /dev/null'; }

if [ "$task" != start ]; then
  # A meta server that was already stopped must not be started by the timeout below.
  [ "$task" = "stop and start" ] || [ -n "$(listening "$meta_port")" ] || finish "done"
  survivors=$(exec 2>&1 8>&-; stop_server "$meta_port" "$stop_command" "$stop_seconds" "" "" detach)
  [ -z "$survivors" ] || finish "not stopped" "$survivors"
fi

timed_out=
if [ "$task" = "stop and wait" ]; then
  read_clock; last_heard=$now
  touch "$directory/waits"
  until [ -e "$directory/go" ]; do
    [ ! -e "$directory/cancel" ] || finish "done"
    read_clock
    [ ! -e "$directory/hold" ] || { rm -f "$directory/hold"; last_heard=$now; }
    [ $((now - last_heard)) -lt $((auto_restart_seconds * 100)) ] || { timed_out=yes; break; }
    sleep 0.05
  done
fi

touch "$directory/starts"
await_stop_command "$meta_port" || finish "not stopped" "the command itself has not ended"
[ -z "$(listening "$meta_port")" ] || finish "done"
[ -z "$timed_out" ] || (umask 077; write_durably "$directory/$auto_restart_config" < "$config_path")
output=$(exec 8>&-; relay_output start_meta "$start_command")
code=$?
[ $code != 124 ] || finish "too slow" "$output"
[ $code = 0 ] || finish "not started" $code "$output"
read_clock; started_at=$now
until [ -n "$(listening "$meta_port")" ]; do
  read_clock
  [ $((now - started_at)) -lt $((start_seconds * 100)) ] || finish "not listening" "$output"
  sleep 0.05
done
finish "done"
