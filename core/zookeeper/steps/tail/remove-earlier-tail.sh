#!/bin/sh
# Removes the logs that an interrupted attempt left in `version-2`. Prints nothing.
#
# The directory was emptied for this run, so any log in it is the tail of an earlier attempt, and may begin at another
# zxid. The entries that disable the server match `keep_pattern`, and must stay until the migration starts the server.
. ../../../host/safe-paths.sh
: "${version_dir?}" "${keep_pattern?}"

enter_dir "$version_dir"
for log in log.*; do
  # shellcheck disable=SC2254 # it is a pattern
  case $log in $keep_pattern) ;; *) rm -f "$log" || exit 1 ;; esac
done
