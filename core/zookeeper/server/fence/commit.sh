#!/bin/sh
# Kills the server of an attempt that has been committed, which makes its clients reconnect. Prints nothing.
. ./fence.sh
: "${attempt?}"

if ! lock_fence || ! load_state "$attempt"; then exit 0; fi
previous=$state
save_state committed || exit 1
unlock_fence
[ "$previous" = pinned ] || { lock_changes && sh "$fence/disable"; }
kill_server
