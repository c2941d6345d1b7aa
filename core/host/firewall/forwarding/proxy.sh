# shellcheck shell=sh disable=SC2154 # settings.sh sets `address`, `pairs` and `mark`
# Starts, queries and stops the proxy process of a forwarding. The parameter $proxy_program is its source,
# forwarding-proxy.py. A new proxy forwards to $address, for the port pairs in $pairs, with the firewall mark $mark;
# `read_settings` in settings.sh sets these three.
#
# Every function here acts on the proxy whose files are in the directory $run:
#   forwarding-proxy.py   The program.
#   proxy.lock            Is locked while the proxy runs.
#   proxy                 Has the line `PID IPV4_PORT [IPV6_PORT]`, which the proxy prints once it listens.
#   control               The socket on which the proxy answers queries.
#   limits                The connection limits, which the proxy rereads every second.
. ../../python.sh
. ./paths-and-locks.sh
: "${proxy_program?}"

# Succeeds if the proxy runs, and then sets $proxy_pid, $proxy_port and $proxy_port6, which is empty without IPv6.
# shellcheck disable=SC2034 # nft.sh and iptables.sh use the ports
has_proxy() {
  [ -s "$run/proxy" ] || return 1
  read -r proxy_pid proxy_port proxy_port6 <"$run/proxy" || return 1
  # The proxy holds its lock on descriptor 9, which the keeper can see every second without starting a program.
  [ "/proc/$proxy_pid/fd/9" -ef "$run/proxy.lock" ] || is_locked "$run/proxy.lock"
}

is_proxy_answering() {
  has_proxy && run_proxy_program clients >/dev/null 2>&1
}

# Starts the proxy unless it runs, and sets the variables of `has_proxy`.
start_proxy() {
  if has_proxy; then return 0; fi
  printf '%s\n' "$proxy_program" >"$run/forwarding-proxy.py" || return 1
  if [ -e "$run/control" ] || [ -e "$run/proxy" ]; then rm -f "$run/control" "$run/proxy" || return 1; fi
  # The proxy continues in the background. It inherits descriptor 9, and with it the lock. `has_proxy` then shows whether the
  # start has worked, so the exit code is not needed.
  # shellcheck disable=SC2086 # the pairs are a list of words
  { flock -w 5 9 && run_proxy_program serve "$address" "$mark" $pairs >"$run/proxy"; } 9>>"$run/proxy.lock"
  if has_proxy; then return 0; fi
  explain_start_failure
  return 1
}

# If the host has no usable Python, `find_python` says so itself. Otherwise the message names the interpreter.
explain_start_failure() {
  if find_python; then echo "the proxy has not started with $python" >&2; fi
}

# Kills the proxy, which ends its connections, and waits until it is gone.
stop_proxy() {
  if has_proxy; then
    kill -s KILL "$proxy_pid"
    flock -w 5 0 <"$run/proxy.lock"
  fi
}

# Stops the running proxy so that a new one can replace it, but only after a trial has shown that a new one can start.
# Otherwise it fails, and leaves the running proxy alone.
retire_proxy() {
  if has_proxy; then try_new_proxy && stop_proxy; fi
}

# Starts a trial proxy, to which no rule leads, queries it, and removes it. Succeeds if the trial proxy has answered.
try_new_proxy() (
  # Only in this subshell, all later calls act on the trial proxy instead of the real one.
  switch_to_trial_proxy
  run_trial_proxy
  trial_status=$?
  stop_proxy && rm -rf "$run" && exit "$trial_status"
)

switch_to_trial_proxy() {
  run=$run/trial
  # The caller need not have read the settings. Any destination will do, because the trial proxy gets no clients.
  address=${address:-127.0.0.1}
}

run_trial_proxy() {
  mkdir -p "$run" || return
  # An interrupted trial may have left its proxy running.
  stop_proxy || return
  start_proxy || return
  run_proxy_program clients >/dev/null
}

# Passes the recorded connection limits to the proxy. The proxy has dropped its privileges, and can read `$run/limits` only
# through a descriptor that it opened before. So `1<>` overwrites that file in place.
publish_limits() {
  if [ -e "$state/limits" ]; then
    read -r current_limits <"$state/limits" && echo "$current_limits" 1<>"$run/limits"
  fi
}

# run_proxy_program serve|clients|dial [ARGUMENT…]
# shellcheck disable=SC3045 # dash and bash have these options of ulimit
run_proxy_program() (
  # The program's path is relative, so that the proxy has no arguments for `pkill -f zookeeper` to match.
  cd "$run" || exit
  # A proxy would hold an inherited lock forever, such as the keeper's on descriptor 7 or that of `with_lock` on 8. So every
  # descriptor that a script can open is closed, except 9, which `start_proxy` uses for the proxy's own lock.
  exec 3>&- 4>&- 5>&- 6>&- 7>&- 8>&- || exit
  ulimit -n 131072 2>/dev/null || ulimit -n "$(ulimit -H -n)"
  find_python && exec "$python" -E -S forwarding-proxy.py "$@"
)
