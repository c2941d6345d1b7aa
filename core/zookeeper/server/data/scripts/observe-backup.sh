#!/bin/sh
# Checks that $data_dir and $data_log_dir are as back-up.sh leaves them: each has the directory $backup and an empty version-2.
# Prints nothing if so, and otherwise the first difference: `missing=DIRECTORY`, or `used=DIRECTORY` for a version-2 with files.
. ../data-directory.sh
: "${data_dir?}" "${data_log_dir?}" "${backup?}"

report() {
  echo "$1"
  exit 0
}

for dir in "$data_dir" "$data_log_dir"; do
  [ -d "$dir/$backup" ] || report "missing=$dir/$backup"
  [ -d "$dir/version-2" ] || report "missing=$dir/version-2"
  # The entries that keep a disabled server from starting do not count.
  # shellcheck disable=SC2010 # any name counts, and none is used
  entries=$(ls -A "$dir/version-2" | grep -vx "$INVALID_LOG_PATTERN")
  if [ -n "$entries" ]; then report "used=$dir/version-2"; fi
done
