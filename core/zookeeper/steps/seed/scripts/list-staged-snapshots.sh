#!/bin/sh
# Prints `name=NAME` for each file in the offline server's dataDir, and nothing if the directory is missing.
. ../../../server/data/data-directory.sh
: "${folder?}"
find "$folder/data/$VERSION_DIR" -type f -printf 'name=%f\n' 2>/dev/null
true
