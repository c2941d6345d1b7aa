#!/bin/sh
# Removes the logs that an interrupted attempt left in `version-2`. Prints nothing.
#
# The folder was emptied for this run, so any log is the tail of such an attempt, and may begin at another zxid. The
# entries that disable the server match `keep_pattern`, and must stay until the migration starts it.
. ../../../host/safe-paths.sh
: "${version_dir?}" "${keep_pattern?}"

enter_dir "$version_dir"
for log in log.*; do
  # shellcheck disable=SC2254 # it is a pattern
  case $log in $keep_pattern) ;; *) rm -f "$log" || exit 1 ;; esac
done
