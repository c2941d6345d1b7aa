#!/bin/sh
# Creates the directories in the arguments, gives them to the user and closes them to others.
. ../../../../host/safe-paths.sh
: "${user?}"

set -e
for dir in "$@"; do
  enter_dir "$dir" create
  chown "$user:" .
  chmod 0750 .
  flush_paths .
done
