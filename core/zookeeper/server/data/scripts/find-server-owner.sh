#!/bin/sh
# Prints the `uid:gid` that the server's files need.
. ../data-directory.sh
: "${data_dir?}" "${data_log_dir?}"
find_server_owner "$data_dir" "$data_log_dir"
