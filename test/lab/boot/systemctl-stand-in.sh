#!/bin/bash
# systemctl-stand-in: NOT systemd, which no lab host runs. It reads User and ExecStart from the file of a unit, and
# starts, stops and enables that unit. It has no dependencies, no restarts and no journal. Its log lists all calls.
unit=/etc/systemd/system/$2.service enabled=/etc/systemd/system/multi-user.target.wants/$2.service pid=/run/$2.pid
get() { sed -n "s/^$1=//p" "$unit"; }
runs() { [ -s "$pid" ] && kill -0 "$(cat "$pid")" 2>/dev/null; }
echo "$*" >>/var/log/systemctl-stand-in.log
[ "$1" = daemon-reload ] && exit 0
[ -e "$unit" ] || { echo "Unit $2.service not found." >&2; exit 5; }
case "$1" in
  enable) mkdir -p "${enabled%/*}" && ln -sf "$unit" "$enabled" ;;
  disable) rm -f "$enabled" ;;
  start)
    runs && exit 0
    user=$(get User)
    # shellcheck disable=SC2046 # a program and its arguments
    setsid setpriv --reuid "$user" --regid "$user" --clear-groups $(get ExecStart) >/dev/null 2>&1 </dev/null &
    echo $! >"$pid"
    ;;
  stop)
    runs || exit 0
    kill "$(cat "$pid")"
    while runs; do sleep 0.05; done
    ;;
  *) echo "systemctl-stand-in: it does not know $1" >&2; exit 1 ;;
esac
