#!/bin/sh
# Removes any fence of a server that is to stay stopped. A frozen server is killed, because it cannot react to its stop
# command, and must not run again once its ports are unblocked. Prints `fenced=yes` if the server was frozen or killed.
. ./fence.sh

if ! lock_fence || ! load_state ""; then exit 0; fi
if [ "$state" != armed ]; then
  save_state committed || exit 1
  kill_server
  unlock_fence
  lock_changes || exit 0
  sh "$fence/unblock" || exit
  echo fenced=yes
  if ! lock_fence || ! load_state "$current_attempt"; then exit 0; fi
fi
rm -rf "$fence"
