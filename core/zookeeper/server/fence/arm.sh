#!/bin/sh
# Creates the fence of the server with the pids in the arguments, and starts two watchdogs. Prints `refused=REASON` on
# failure. The fence dissolves after `armed_seconds` unless the server is frozen by then.
. ./fence.sh
: "${attempt?}" "${armed_seconds?}" "${watchdog?}" "${disable?}" "${is_disabled?}" "${enable?}" "${block?}" "${unblock?}"

mkdir -p "$fences" && (umask 077 && : >>"$fence.lock") && lock_fence || exit 1
if load_state "" && [ "$state" != armed ]; then refuse "the server is still $state by an earlier attempt"; fi

processes='' ancestors=''
for pid; do
  read_process "$pid" || refuse "pid $pid has exited"
  kill -s 0 "$pid" 2>/dev/null || refuse "this login may not send signals to pid $pid"
  processes="$processes $identity"
  # An ancestor that is stopped already was stopped by someone else, and stays so.
  while [ "$parent" -gt 1 ] && read_process "$parent"; do [ "$run_state" = T ] || ancestors="$ancestors $identity"; done
done

store() { printf '%s\n' "$2" >"$fence/$1" || exit 1; }
rm -rf "$fence" && mkdir -m 0700 "$fence" || exit 1
store processes "$processes"
store ancestors "$ancestors"
store watchdog "$watchdog"
store disable "$disable"
store is-disabled "$is_disabled"
store enable "$enable"
store block "$block"
store unblock "$unblock"
read_uptime
current_attempt=$attempt deadline=$((now + armed_seconds * 100))
save_state armed || exit 1
unlock_fence

# The script is read from standard input, so that the watchdog has no arguments for `pkill -f zookeeper` to match.
start_detached() { setsid sh <"$fence/watchdog" >/dev/null 2>&1 & }
start_detached
# logind may end everything that a login has started, including detached processes. A transient unit is outside its reach.
{ [ -d /run/systemd/system ] && systemd-run --unit "pulumi-zookeeper-watchdog-$attempt" /bin/sh "$fence/watchdog"; } \
  >/dev/null 2>&1 </dev/null || start_detached

for _ in $(seq 1000); do
  { read -r _ && read -r _ && exit 0; } 2>/dev/null <"$fence/watchdogs"
  sleep 0.01
done 2>/dev/null
refuse "the watchdogs did not start within 10 s"
