#!/bin/sh
# Prints `data=BYTES NAME` and `logs=BYTES NAME` for the files of a server. A file may be purged while it is listed.
. ../server/data/data-directory.sh
: "${data_dir?}" "${data_log_dir?}"

list() { [ ! -d "$2/$VERSION_DIR" ] || find "$2/$VERSION_DIR/" -ignore_readdir_race -maxdepth 1 -type f -printf "$1=%s %f\n"; }
list data "$data_dir" && list logs "$data_log_dir"
