#!/bin/sh
# Flushes the directories in the arguments. Skips a path that is none, such as that of a disk in object storage.
. ../../../host/flush.sh

for path; do [ ! -d "$path" ] || flush_paths "$path/." || exit 1; done
