#!/bin/sh
# Prints `mounted=yes` if the file, or the target of a link, is a mount point.
. ./mounts.sh
: "${path?}"

! is_mounted "$(readlink -f -- "$path")" || echo mounted=yes
