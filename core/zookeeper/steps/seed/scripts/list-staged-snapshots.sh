#!/bin/sh
# Prints `name=NAME` for each file in the offline server's dataDir, and nothing if the directory is missing.
: "${folder?}"
find "$folder/data/version-2" -type f -printf 'name=%f\n' 2>/dev/null
true
