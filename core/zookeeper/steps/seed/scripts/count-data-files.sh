#!/bin/sh
# Prints how many snapshots and transaction logs the data directories in the arguments hold together.
#
# Every file in `version-2` with a dot in its name counts, such as `snapshot.1a` or `log.1b`. These do not count:
# - The epoch files, whose names have no dot.
# - Hidden files, whose names begin with a dot, and which ZooKeeper never loads.
# - The invalid log with which this tool disables a server. data-directory.sh has its name in $INVALID_LOG.
. ../../../server/data/data-directory.sh

# list_data_files DATA_DIRECTORY
list_data_files() {
  visible_name_with_dot='[!.]*.*'
  disabling_log=$INVALID_LOG
  find -H "$1/$VERSION_DIR" -maxdepth 1 -type f -name "$visible_name_with_dot" ! -name "$disabling_log"
}

for dir; do list_data_files "$dir"; done | wc -l
