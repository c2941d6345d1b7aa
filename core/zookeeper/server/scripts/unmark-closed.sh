#!/bin/sh
# Removes the mark of a closed client port, and before that the link to it, if `link` is given.
. ../../../host/safe-paths.sh
: "${mark?}" "${link?}"
set -e
[ ! -L "$link" ] || { remove_path "$link"; sync "${link%/*}"; }
rm -f "$mark"
