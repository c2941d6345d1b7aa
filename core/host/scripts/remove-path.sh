#!/bin/sh
# `rm -rf`, without following untrusted links.
. ../safe-paths.sh
: "${path?}"

remove_path "$path"
