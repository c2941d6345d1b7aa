#!/bin/sh
# Prints `shared=yes` if the ensemble shares a data directory with another server, whose directories are the arguments.
: "${data_dir?}" "${data_log_dir?}"

for ours in "$data_dir" "$data_log_dir"; do
  for theirs in "$@"; do [ ! "$ours/version-2" -ef "$theirs/version-2" ] || echo shared=yes; done
done
