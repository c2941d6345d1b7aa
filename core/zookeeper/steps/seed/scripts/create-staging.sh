#!/bin/sh
# Creates the dataDir and dataLogDir of the offline server in the staging directory, accessible only to their owner.
. ../../../../host/safe-paths.sh
. ../../../server/data/data-directory.sh
: "${folder?}"
umask 077
enter_dir "$folder/data/$VERSION_DIR" create
enter_dir "$folder/log/$VERSION_DIR" create
