#!/bin/sh
# The keeper of a forwarded port, which start-keeper.sh installs. It stays on the host, and restores the proxy and the rules
# within a second after a crash, a firewall reload or a reboot. It also replaces a proxy that hangs.
# A round that finds nothing to repair starts only flock, the firewall's listing and sleep.
# Exits with 3 once the forwarding is being removed, or if another keeper runs. systemd does not restart it then.
. ./forwarding.sh

# Rounds are counted instead of seconds, so that neither a paused machine nor a change of its clock looks like a hang.
max_silent_rounds=10
silent_rounds=0
last_heartbeat=''
is_flushed=''

# shellcheck disable=SC2317 # called through with_lock
run_round() {
  heartbeat=
  if [ -e "$run/heartbeat" ]; then read -r heartbeat <"$run/heartbeat"; fi
  if [ "$heartbeat" = "$last_heartbeat" ]; then
    silent_rounds=$((silent_rounds + 1))
  else
    last_heartbeat=$heartbeat
    silent_rounds=0
  fi
  # A hung proxy serves nobody, so it is stopped even if no replacement can start. Its clients then try their next address.
  if [ "$silent_rounds" -ge "$max_silent_rounds" ]; then
    silent_rounds=0
    stop_proxy
  fi
  reconcile
}

# begin-forwarding.sh creates the file `on` without flushing it, because clients are waiting.
flush_once_forwarding_is_on() {
  if [ ! -e "$state/on" ]; then
    is_flushed=
  elif [ -z "$is_flushed" ] && flush_paths "$state"; then
    is_flushed=yes
  fi
}

[ -e "$state/destination" ] || exit 3
make_run_directory || exit 3
# The lock on descriptor 7 shows that a keeper runs. `7>&-` keeps the keeper's children from holding it.
exec 7>>"$run/keeper" || exit 3
flock -w 5 7 || exit 3

while [ -e "$state/destination" ]; do
  with_lock run_round 7>&-
  # The flush runs outside `with_lock`, so that a slow disk cannot delay a cutover.
  flush_once_forwarding_is_on 7>&-
  sleep 1 7>&-
done
exit 3
