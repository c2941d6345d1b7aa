#!/bin/sh
# Creates a temporary directory. Prints the login's uid, its name and the directory, one on each line.
. ../../../../host/builtins.sh

read_own_uid
echo "$own_uid"
id -un
mktemp -d
