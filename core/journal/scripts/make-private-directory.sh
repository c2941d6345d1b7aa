#!/bin/sh
# Creates a directory and its missing parents so that only the owner can access them, unlike `mkdir -m`.
. ../../host/safe-paths.sh
: "${path?}"

umask 077
enter_dir "$path" create
