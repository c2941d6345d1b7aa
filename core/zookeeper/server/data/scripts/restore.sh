#!/bin/sh
# Undoes back-up.sh: renames the directory $backup to version-2, in each of $data_dir and $data_log_dir that has one. The
# current version-2 is kept under another name (numbered-copy.sh). Prints nothing.
. ../../../../host/flush.sh
. ../../../../host/safe-paths.sh
. ./numbered-copy.sh
: "${data_dir?}" "${data_log_dir?}" "${backup?}"
set -e
for dir in "$data_dir" "$data_log_dir"; do
  [ -d "$dir/$backup" ] || continue
  enter_dir "$dir"
  move_version_dir_to_numbered_copy
  mv -T "$backup" version-2
  flush_paths .
done
