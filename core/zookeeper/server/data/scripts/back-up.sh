#!/bin/sh
# Renames version-2 to the backup's name in both directories, and creates an empty one. An existing backup is kept.
# If `snapshot` is set, the file `staged` in data_dir moves into the new version-2 under that name.
. ../../../../host/flush.sh
. ../../../../host/safe-paths.sh
. ../data-directory.sh
. ./retire.sh
: "${data_dir?}" "${data_log_dir?}" "${backup?}" "${staged?}" "${snapshot?}"
owner=$(find_server_owner "$data_dir" "$data_log_dir")
set -e
for dir in "$data_dir" "$data_log_dir"; do
  enter_dir "$dir" create
  [ -z "$snapshot" ] || [ -f "$staged" ] || { echo "$dir/$staged is missing" >&2; exit 1; }
  # A server that was never started has no version-2 yet.
  [ -d version-2 ] || create_version_dir "${owner:-0:0}"
  if [ -e "$backup" ]; then retire; else mv -T version-2 "$backup"; fi
  create_version_dir "${owner:-0:0}"
  if [ -n "$snapshot" ]; then
    # version-2 is entered first, because its owner could replace it with a link.
    (enter_dir "$dir/version-2"; mv -T "../$staged" "$snapshot"; flush_paths .)
    # Both directories are done if they are the same, which their names need not show.
    [ ! "$data_dir" -ef "$data_log_dir" ] || { flush_paths .; break; }
    snapshot=
  fi
  flush_paths .
done
