#!/bin/sh
# Removes the keeper, the proxy, the rules and the files of a forwarding. Prints nothing.
. ./forwarding.sh

with_lock stop_forwarding && rm -f "$state/destination" || exit 1
if [ -e "$unit_file" ]; then
  systemctl stop "$unit" && systemctl disable --quiet "$unit" && rm "$unit_file" && systemctl daemon-reload || exit 1
fi
[ ! -e "$run/keeper" ] || flock -w 10 "$run/keeper" true
with_lock remove_forwarding
