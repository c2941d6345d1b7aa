# shellcheck shell=sh
# `await_stop_command PORT` waits until no stop command that `stop_server` has detached is running. It fails after 70 s,
# which is 10 s more than such a command may take.

await_stop_command() {
  for lock in /run/pulumi-zookeeper/stop-"$1".*; do
    # The stop command removes its lock file when it ends.
    (flock -w 70 7) 2>/dev/null 7< "$lock" || [ ! -e "$lock" ] || return 1
  done
}
