#!/bin/sh
# Prints `empty` if both directories are as back-up.sh leaves them, and otherwise the first difference.
. ../data-directory.sh
: "${data_dir?}" "${data_log_dir?}" "${backup?}"
for dir in "$data_dir" "$data_log_dir"; do
  [ -d "$dir/$backup" ] || { echo "no $dir/$backup"; exit 0; }
  [ -d "$dir/version-2" ] || { echo "no $dir/version-2"; exit 0; }
  # shellcheck disable=SC2010,SC2143 # any name counts, and none is used
  [ -z "$(ls -A "$dir/version-2" | grep -vx "$NO_LOG_PATTERN")" ] || { echo "files in $dir/version-2"; exit 0; }
done
echo empty
