#!/bin/sh
# Undoes mark-closed.sh. If `link` is given, that link to the mark is removed first.
. ../../../host/flush.sh
. ../../../host/safe-paths.sh
. ./closed-unit.sh
: "${record?}" "${mark?}" "${link?}"
set -e
[ ! -L "$link" ] || { remove_path "$link"; flush_paths "${link%/*}"; }
[ ! -e "$unit_file" ] || rm -f "$unit_link" "$unit_file"
if [ -e "$record" ]; then
  rm -f "$mark" "$record"
  flush_paths "${record%/*}"
else rm -f "$mark"; fi
