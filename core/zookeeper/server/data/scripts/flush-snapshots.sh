#!/bin/sh
# Flushes the snapshots in `version_dir` whose names match `pattern`. Prints nothing.
. ../../../../host/safe-paths.sh
: "${version_dir?}" "${pattern?}"

enter_dir "$version_dir"
for file in $pattern; do
  # A purge may delete an old snapshot at any moment.
  [ ! -f "$file" ] || flush_paths "./$file" || [ ! -e "$file" ] || exit 1
done
flush_paths .
