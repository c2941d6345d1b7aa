#!/bin/sh
# Stays on the host, and restores the proxy and the rules within a second after a crash, a firewall reload or a reboot.
# Exits with 3 once the forwarding is being removed, or if another keeper runs.
. ./forwarding.sh

[ -e "$state/destination" ] && make_run_directory && exec 7>>"$run/keeper" && flock -w 5 7 || exit 3
is_flushed=
while [ -e "$state/destination" ]; do
  with_lock reconcile 7>&-
  # The flush runs without the lock, so that a slow disk cannot delay a cutover.
  if [ ! -e "$state/on" ]; then is_flushed=; elif [ -z "$is_flushed" ]; then flush_paths "$state" 7>&- && is_flushed=yes; fi
  sleep 1 7>&-
done
exit 3
