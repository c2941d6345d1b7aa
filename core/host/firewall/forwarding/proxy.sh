# shellcheck shell=sh disable=SC2154 # forwarding.sh sets `run`, `state`, `address` and `pairs`
# Starts, queries and stops the proxy, forwarding-proxy.py. It holds `$run/proxy.lock` while it runs, and `$run/proxy`
# has its pid and the ports on which it listens.
. ../../python.sh
: "${proxy_program?}" "${mark?}"

# The path is relative, so that the proxy has no arguments for `pkill -f zookeeper` to match. The caller's locks must not
# stay held, so their descriptors are closed.
# shellcheck disable=SC3045 # dash and bash have these options of ulimit
run_proxy_program() (
  cd "$run" && exec 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- || exit
  ulimit -n 131072 2>/dev/null || ulimit -n "$(ulimit -H -n)"
  find_python && exec "$python" -E -S forwarding-proxy.py "$@"
)
# shellcheck disable=SC2034 # nft.sh and iptables.sh use the ports
has_proxy() { is_locked "$run/proxy.lock" && [ -s "$run/proxy" ] && read -r proxy_pid proxy_port proxy_port6 <"$run/proxy"; }
is_proxy_answering() { has_proxy && run_proxy_program clients >/dev/null 2>&1; }

# The proxy has dropped its privileges, and rereads this file through an open descriptor. It is therefore written in place.
publish_limits() { [ ! -e "$state/limits" ] || { read -r current_limits <"$state/limits" && echo "$current_limits" 1<>"$run/limits"; }; }
start_proxy() {
  ! has_proxy || return 0
  printf '%s\n' "$proxy_program" >"$run/forwarding-proxy.py" && rm -f "$run/control" "$run/proxy" || return 1
  # shellcheck disable=SC2086 # the pairs are a list of words
  { flock -w 5 9 && run_proxy_program serve "$address" "$mark" $pairs >"$run/proxy"; } 9>>"$run/proxy.lock"
  has_proxy || { find_python && echo "the proxy has not started with $python" >&2; return 1; }
}
# Ends the proxy's connections with it.
stop_proxy() { ! has_proxy || { kill -s KILL "$proxy_pid"; flock -w 5 "$run/proxy.lock" true; }; }
# Starts a second proxy, to which no rule leads, and asks it. That shows that both the probe and a replacement can run.
try_new_proxy() (
  run=$run/trial address=${address:-127.0.0.1}
  mkdir -p "$run" && stop_proxy && start_proxy && run_proxy_program clients >/dev/null
  trial_status=$?
  stop_proxy && rm -rf "$run" && exit "$trial_status"
)
# Makes way for a new proxy, or fails and leaves the running one alone.
retire_proxy() { if has_proxy; then try_new_proxy && stop_proxy; fi; }
