#!/bin/sh
# Prints an upper bound for the age of a leader's term, in seconds. A leader rewrites currentEpoch shortly before it
# begins to serve (`Leader.lead`).
: "${data_dir?}"

elected=$(stat -c %Y "$data_dir/version-2/currentEpoch") || exit 1
echo $(($(date +%s) - elected))
