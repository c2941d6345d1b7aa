#!/bin/sh
# Prints `data=BYTES NAME` and `logs=BYTES NAME` for the files of a server. A file may be purged while it is listed.
: "${data_dir?}" "${data_log_dir?}"

list() { [ ! -d "$2/version-2" ] || find "$2/version-2/" -ignore_readdir_race -maxdepth 1 -type f -printf "$1=%s %f\n"; }
list data "$data_dir" && list logs "$data_log_dir"
