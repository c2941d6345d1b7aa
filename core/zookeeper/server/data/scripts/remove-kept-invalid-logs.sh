#!/bin/sh
# Deletes the invalid logs that disabled a server from the version-2.aside-… directories in $data_log_dir, where they have no
# effect. Prints nothing. A directory that cannot be entered safely is skipped.
. ../../../../host/safe-paths.sh
. ../data-directory.sh
: "${data_log_dir?}"

for kept_dir in "$data_log_dir/$VERSION_DIR".aside-*; do
  [ -d "$kept_dir" ] || continue
  (
    enter_dir "$kept_dir"
    rm -rf "$INVALID_LOG_DIR" "$INVALID_LOG"
  )
done
exit 0
