#!/bin/sh
# Creates the dataDir and dataLogDir of the offline server in the staging directory, accessible only to their owner.
. ../../../../host/safe-paths.sh
: "${folder?}"
umask 077
enter_dir "$folder/data/version-2" create
enter_dir "$folder/log/version-2" create
