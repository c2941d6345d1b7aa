# shellcheck shell=sh
# `stop_server SERVER_PORT COMMAND_TEXT SECONDS CONTAINER_DIR [OPTION…]` runs a stop command, and waits up to SECONDS for the
# processes that listened on the port to exit. It watches the processes rather than the command, because zkServer.sh always
# exits with 0, and first sleeps for a second that would add to the write pause.
#
# Prints nothing if the processes are gone. Otherwise it prints a line such as `pid 123 456`, and the command's output.
#
# CONTAINER_DIR is a directory that identifies a server in a container, or empty. The options are these words:
#   kill    Kill the processes before the command runs.
#   always  Run the command even if nothing listens.
#   detach  Return as soon as the processes are gone, although the command may still run. A lock file shows the next start that
#           it has to wait (await-stop-command.sh). A login that cannot create that file waits for the command here.

# Supplies `servers PORT CONTAINER_DIR`, which prints the pids of the servers on a port, and `is_ending PID`.
. ../discovery/servers.sh

stop_server() (
  server_port=$1 command_text=$2 seconds=$3 container_dir=$4
  shift 4
  kills_first='' runs_always='' may_detach=''
  for option; do
    case $option in
      kill) kills_first=yes ;;
      always) runs_always=yes ;;
      detach) may_detach=yes ;;
    esac
  done

  # 1. Find the processes, and kill them if asked to.
  pids=$(servers "$server_port" "$container_dir") || exit 1
  if [ -z "$pids" ] && [ -z "$runs_always" ]; then exit 0; fi
  if [ -n "$kills_first" ] && [ -n "$pids" ]; then
    # shellcheck disable=SC2086 # one word for each process
    kill -KILL $pids
  fi

  # 2. Start the command. Its output goes to /dev/shm if the disk is full, because such a server must be stoppable too.
  output_file=$(mktemp 2>/dev/null || mktemp -p /dev/shm)
  lock_file=/run/pulumi-zookeeper/stop-$server_port.$$
  if [ -n "$may_detach" ] && lock_on_descriptor_7 "$lock_file"; then
    is_detached=yes
    (run_stop_command "$command_text" "$seconds"; rm -f "$lock_file") > "$output_file" 2>&1 < /dev/null &
  else
    is_detached=
    (run_stop_command "$command_text" "$seconds") > "$output_file" 2>&1 < /dev/null &
  fi
  command_pid=$!
  # The background job has inherited the lock, if there is one. Closing our descriptor makes that job its only holder.
  exec 7<&-

  # 3. Wait, and report.
  has_survivors=
  await_exit_or_print_survivors "$pids" "$seconds" "$kills_first" || has_survivors=yes
  if [ -z "$is_detached" ]; then wait "$command_pid"; fi
  if [ -n "$has_survivors" ]; then cat "$output_file"; fi
  rm -f "$output_file"
)

# lock_on_descriptor_7 PATH
# Creates the file and locks it. Fails, and leaves no file, if either is not possible.
lock_on_descriptor_7() {
  if ! (umask 022 && mkdir -p "${1%/*}" && umask 077 && : > "$1") 2>/dev/null; then return 1; fi
  exec 7< "$1"
  if flock 7; then return 0; fi
  rm -f "$1"
  return 1
}

# run_stop_command COMMAND_TEXT SECONDS
# Runs the command in a new shell, and ends it after SECONDS. Prints its output, and its exit code unless that is 0.
run_stop_command() {
  # The new shell first closes descriptor 7, so that a process that the command leaves behind cannot keep the lock. It reads
  # the command from standard input, because a `pkill -f` in the command would otherwise match that shell's own arguments.
  # shellcheck disable=SC2016 # the new shell expands it
  run_standard_input='exec 7<&-; eval "$(cat)" < /dev/null'
  printf %s "$1" | timeout -k 3 "$2" sh -c "$run_standard_input" || echo "exit code $?"
}

# await_exit_or_print_survivors PIDS SECONDS WERE_KILLED
# Polls the processes 50 times a second. If some remain after SECONDS, prints their pids and fails.
await_exit_or_print_survivors() {
  awaited_pids=$1 polls_left=$(($2 * 50)) were_killed=$3
  survivors=
  while [ $polls_left -gt 0 ]; do
    survivors=
    for pid in $awaited_pids; do
      [ -d "/proc/$pid" ] || continue
      # A killed process that is ending can no longer execute, although the kernel may still be freeing its memory.
      if [ -n "$were_killed" ] && is_ending "$pid"; then continue; fi
      survivors="${survivors:+$survivors }$pid"
    done
    if [ -z "$survivors" ]; then break; fi
    polls_left=$((polls_left - 1))
    sleep 0.02
  done
  if [ -z "$survivors" ]; then return 0; fi
  echo "pid $survivors"
  return 1
}
