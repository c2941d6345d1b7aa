#!/bin/sh
# Truncates staged files. The arguments are pairs of a path and its new size in bytes, or -1 to delete the file.
. ../../../../host/safe-paths.sh
set -e
while [ $# -gt 0 ]; do
  if [ "$2" = -1 ]; then remove_path "$1"
  else enter_parent "$1"; dd if=/dev/null of="./$file_name" bs=1 seek="$2" oflag=nofollow status=none; fi
  shift 2
done
