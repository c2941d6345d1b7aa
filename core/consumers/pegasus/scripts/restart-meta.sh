#!/bin/sh
# Stops a Pegasus meta server, waits, and starts it again. launch-restart.sh runs this script detached from the SSH
# connection, so that the server comes back even if the operator's program dies.
#
# Parameters:
#   task                         `start`, `stop and start` or `stop and wait`; see `run_task`
#   directory                    holds the files below
#   meta_port, config_path       the server's port, and its config.ini
#   start_command, stop_command  the user's commands, which may take `start_seconds` and `stop_seconds`
#   auto_restart_seconds         how long the script waits for a signal before it starts the server by itself
#   auto_restart_config          the name under which config.ini is then copied into `directory`
#
# The script prints nothing. It communicates through files in `directory`:
#   hold, go, cancel  signals from signal-restart.sh: keep waiting, start the server now, or exit without a start
#   waits, starts     created by this script when it begins to wait, and when it begins the start
#   runs              locked until this script exits. launch-restart.sh has taken the lock on descriptor 8, which is closed
#                     for the user's commands, because the server would otherwise inherit the lock
#   result            written last. Its first line is one of these, and further lines have the details:
#     done            nothing has failed. The server listens, unless there was a `cancel` or nothing to stop
#     not stopped     followed by the surviving processes
#     not started     followed by the start command's exit code, and its output
#     too slow        the start command did not end in time; followed by its output
#     not listening   the server did not listen in time; followed by the start command's output

# For `write_durably`.
. ../../../host/flush.sh
# For `list_listening_sockets`.
. ../../../host/sockets.sh
# For `relay_output`, which collects a command's output without waiting for the daemon that the command leaves behind.
. ../../../host/relay-output.sh
# For `await_stop_command` and `stop_server`.
. ../../../zookeeper/server/await-stop-command.sh
. ../../../zookeeper/server/stop-server.sh
: "${directory?}" "${task?}" "${meta_port?}" "${config_path?}" "${auto_restart_config?}" "${start_command?}" "${stop_command?}"
: "${stop_seconds?}" "${auto_restart_seconds?}" "${start_seconds?}"

run_task() {
  case $task in
    start)
      start_meta
      ;;
    "stop and start")
      stop_meta
      start_meta
      ;;
    "stop and wait")
      # A server that was already stopped must not be started when the wait times out.
      if ! is_listening; then finish "done"; fi
      stop_meta
      if wait_for_go; then start_meta; else auto_restart_meta; fi
      ;;
  esac
  finish "done"
}

# finish RESULT [DETAIL…]
# Writes the result, and exits the script.
finish() {
  printf '%s\n' "$@" > "$directory/result"
  exit 0
}

is_listening() { is_port_listening "$meta_port"; }

# Returns as soon as the server's process has exited. With `detach`, the user's command may still be running then.
stop_meta() {
  no_container=""
  # `stop_server` prints nothing unless a process has survived.
  survivors=$(exec 2>&1 8>&-; stop_server "$meta_port" "$stop_command" "$stop_seconds" "$no_container" detach)
  if [ -n "$survivors" ]; then finish "not stopped" "$survivors"; fi
}

# Succeeds on the signal `go`, and fails once `hold` has not been renewed in time. Exits the script on `cancel`.
wait_for_go() {
  read_clock
  last_heard=$now
  touch "$directory/waits"
  until [ -e "$directory/go" ]; do
    if [ -e "$directory/cancel" ]; then finish "done"; fi
    read_clock
    if [ -e "$directory/hold" ]; then
      rm -f "$directory/hold"
      last_heard=$now
    fi
    if [ $((now - last_heard)) -ge $((auto_restart_seconds * 100)) ]; then return 1; fi
    sleep 0.05
  done
  return 0
}

# Sets `now` to the hundredths of a second since boot: `12.34` in /proc/uptime becomes 1234. Unlike the wall clock, this
# never jumps. The result is a variable, because capturing printed output would cost a process on every poll.
read_clock() {
  read -r uptime_seconds _ < /proc/uptime
  now=${uptime_seconds%.*}${uptime_seconds#*.}
}

start_meta() {
  prepare_start
  start_and_await_listening
}

# Like `start_meta`, but keeps a copy of config.ini, so that a later run can tell which ensemble the server has used.
auto_restart_meta() {
  prepare_start
  (umask 077; write_durably "$directory/$auto_restart_config" < "$config_path")
  start_and_await_listening
}

# Exits the script if something else, such as a supervisor, has already started the server.
prepare_start() {
  touch "$directory/starts"
  # The user's stop command may have outlived the old process, and must not act on the new one.
  await_stop_command "$meta_port" || finish "not stopped" "the command itself has not ended"
  if is_listening; then finish "done"; fi
}

start_and_await_listening() {
  output=$(exec 8>&-; relay_output run_with_start_timeout "$start_command")
  code=$?
  # 124 is the exit code of `timeout`.
  if [ $code = 124 ]; then finish "too slow" "$output"; fi
  if [ $code != 0 ]; then finish "not started" $code "$output"; fi
  await_listening || finish "not listening" "$output"
}

# run_with_start_timeout COMMAND
# The command is passed on standard input, so that it appears in no process's arguments.
# shellcheck disable=SC2317 # called by relay_output
run_with_start_timeout() {
  printf '%s' "$1" | timeout -k 3 "$start_seconds" sh -c 'eval "$(cat)" < /dev/null'
}

# Fails if the server does not listen within `start_seconds`.
await_listening() {
  read_clock
  started_at=$now
  until is_listening; do
    read_clock
    if [ $((now - started_at)) -ge $((start_seconds * 100)) ]; then return 1; fi
    sleep 0.05
  done
  return 0
}

run_task
