#!/bin/sh
# Prints `data=PATH` for each directory whose content remove-source-data.sh would delete. The data directories and their
# version-2 may be symbolic links.
. ./find-source-data.sh
: "${data_dir?}" "${data_log_dir?}"
for dir in "$data_dir" "$data_log_dir"; do
  [ ! -d "$dir" ] || find_backups "$dir" -printf 'data=%p\n' || exit 1
  [ ! -d "$dir/$VERSION_DIR" ] || find_content "$dir/$VERSION_DIR" -printf 'data=%H\n' -quit || exit 1
done
