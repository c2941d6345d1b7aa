#!/bin/sh
# Undoes mark-closed.sh, which describes $record, $start_permit and $env_file, so that the server no longer starts closed to clients.
# $permit_link is the transaction log that links to the permit, or empty if that link is to stay. Prints nothing.
. ../../../host/flush.sh
. ../../../host/safe-paths.sh
. ./closed-unit.sh
: "${record?}" "${start_permit?}" "${permit_link?}" "${env_file?}"
set -e

# The link goes first, because it keeps the server from starting once the permit is gone.
if [ -L "$permit_link" ]; then remove_path "$permit_link"; fi

# The guard in zkServer.sh's environment file, and what an interrupted write of it has left.
if [ -f "$env_file" ] && grep -qF "$start_permit" "$env_file"; then remove_path "$env_file"; fi
if [ -n "$env_file" ]; then remove_path "${env_file%/*}/.closed.part"; fi

# closed.ts stores the command that removes the firewall rules against former members.
if [ -e "$record.undo" ]; then
  sh "$record.undo" </dev/null
  rm -f "$record.undo"
fi

if [ -e "$unit_file" ]; then rm -f "$unit_link" "$unit_file"; fi

if [ -e "$record" ]; then
  rm -f "$start_permit" "$record"
  flush_paths "${record%/*}"
else
  rm -f "$start_permit"
fi
