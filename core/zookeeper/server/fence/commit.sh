#!/bin/sh
# Kills the server of an attempt that has been committed, which makes its clients reconnect. Prints nothing.
. ./fence.sh
: "${attempt?}"

if ! lock_fence || ! load_state "$attempt"; then exit 0; fi
previous=$state
save_state committed || exit 1
unlock_fence
if [ "$previous" != pinned ]; then
  # The server is disabled first, so that no supervisor restarts it. A stalled disk must not keep its clients waiting.
  { sleep 0.2; kill_server; } </dev/null >/dev/null 2>&1 &
  lock_changes && sh "$fence/disable"
fi
kill_server
