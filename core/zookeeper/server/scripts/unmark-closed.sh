#!/bin/sh
# Undoes mark-closed.sh. If `link` is given, that link to the mark is removed first.
. ../../../host/flush.sh
. ../../../host/safe-paths.sh
. ./closed-unit.sh
: "${record?}" "${mark?}" "${link?}" "${env_file?}"
set -e
[ ! -L "$link" ] || remove_path "$link"
if [ -f "$env_file" ] && grep -qF "$mark" "$env_file"; then remove_path "$env_file"; fi
[ -z "$env_file" ] || remove_path "${env_file%/*}/.closed.part"
if [ -e "$record.undo" ]; then
  sh "$record.undo" </dev/null
  rm -f "$record.undo"
fi
[ ! -e "$unit_file" ] || rm -f "$unit_link" "$unit_file"
if [ -e "$record" ]; then
  rm -f "$mark" "$record"
  flush_paths "${record%/*}"
else rm -f "$mark"; fi
