# shellcheck shell=sh
# For scripts: `await_stop_command PORT` waits until no detached stop command runs, and fails if one does not end.

await_stop_command() {
  for lock in /run/pulumi-zookeeper/stop-"$1".*; do
    # The command removes the file when it ends.
    (flock -w 70 7) 2>/dev/null 7< "$lock" || [ ! -e "$lock" ] || return 1
  done
}
