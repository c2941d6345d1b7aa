#!/bin/sh
# Stays on the host, and restores the proxy and the rules within a second after a crash, a firewall reload or a reboot.
# Replaces a proxy that hangs. Exits with 3 once the forwarding is being removed, or if another keeper runs.
. ./forwarding.sh

# Rounds are counted instead of seconds, so that neither a paused machine nor a change of its clock looks like a hang.
max_silent_rounds=10 silent_rounds=0 last_beat=''
# shellcheck disable=SC2317 # called through with_lock
keep() {
  beat=
  [ ! -e "$run/heartbeat" ] || read -r beat <"$run/heartbeat"
  if [ "$beat" = "$last_beat" ]; then silent_rounds=$((silent_rounds + 1)); else last_beat=$beat silent_rounds=0; fi
  # A hung proxy serves nobody, so it is stopped even if no replacement can start. Its clients then try their next address.
  if [ "$silent_rounds" -ge "$max_silent_rounds" ]; then silent_rounds=0; stop_proxy; fi
  reconcile
}

[ -e "$state/destination" ] && make_run_directory && exec 7>>"$run/keeper" && flock -w 5 7 || exit 3
is_flushed=
while [ -e "$state/destination" ]; do
  with_lock keep 7>&-
  # The flush runs without the lock, so that a slow disk cannot delay a cutover.
  if [ ! -e "$state/on" ]; then is_flushed=; elif [ -z "$is_flushed" ]; then flush_paths "$state" 7>&- && is_flushed=yes; fi
  sleep 1 7>&-
done
exit 3
