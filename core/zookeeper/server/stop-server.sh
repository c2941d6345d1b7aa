# shellcheck shell=sh
# `stop_server PORT COMMAND SECONDS KILL CONTAINED_WITH DETACH [ALWAYS]` runs a stop command and waits for the processes that
# listened on the port to exit. It prints nothing if they are gone, and otherwise their pids and the command's output.
#
# - KILL: if not empty, the processes are killed before the command runs.
# - CONTAINED_WITH: a directory that identifies a server in a container, or empty.
# - DETACH: if not empty, the command may outlive the call. It holds a lock for `await_stop_command` while it runs. A
#   login that cannot create the lock file waits for the command instead.
# - ALWAYS: if not empty, the command also runs if nothing listens.
#
# The processes are watched rather than the command, because zkServer.sh always exits with 0, and first sleeps for a
# second that would add to the write pause.

. ../discovery/servers.sh

stop_server() (
  pids=$(servers "$1" "$5") || exit 1
  [ -n "$pids${7:-}" ] || exit 0
  # shellcheck disable=SC2086 # one word for each process
  [ -z "$4" ] || [ -z "$pids" ] || kill -KILL $pids
  # A server on a full disk must be stoppable too.
  output_file=$(mktemp 2>/dev/null || mktemp -p /dev/shm)
  lock=/run/pulumi-zookeeper/stop-$1.$$
  if [ -n "$6" ] && (umask 022 && mkdir -p "${lock%/*}" && umask 077 && : > "$lock") 2>/dev/null; then
    exec 7< "$lock"
    flock 7 || { rm -f "$lock"; lock=; }
  else
    lock=
  fi
  (
    # The command is passed on standard input, so that a `pkill -f` in it does not match its own shell.
    printf %s "$2" | timeout -k 3 "$3" sh -c 'exec 7<&-; eval "$(cat)" < /dev/null' || echo "exit code $?"
    [ -z "$lock" ] || rm -f "$lock"
  ) > "$output_file" 2>&1 < /dev/null &
  command_pid=$!
  exec 7<&-
  tries=$(($3 * 50))
  while [ $tries -gt 0 ]; do
    survivors=
    for pid in $pids; do
      [ ! -d "/proc/$pid" ] || { [ -n "$4" ] && is_ending "$pid"; } || survivors="$survivors $pid"
    done
    [ -n "$survivors" ] || break
    tries=$((tries - 1))
    sleep 0.02
  done
  [ -n "$lock" ] || wait $command_pid
  [ -z "$survivors" ] || { echo "pid$survivors"; cat "$output_file"; }
  rm -f "$output_file"
)
