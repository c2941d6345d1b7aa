# shellcheck shell=sh
# Sets up and removes the forwarding of a port: its proxy, its firewall rules and its files.
#
# The files in `$state` survive a reboot:
# - `destination`: the destination address and the port pairs, from the preparation until the removal.
# - `endpoints`: the `ADDRESS/PORT` entries that are diverted. `0.0.0.0` and `::` stand for all addresses of a family.
# - `limits`: the proxy's connection limits (limits.ts).
# - `mark`: the firewall mark, if it is not the default in `$mark`.
# - `on` exists while new connections are to be forwarded, and `stopped` once the proxy must no longer run.
#
# `firewall FUNCTION` calls one of these in nft.sh or iptables.sh, whichever `$run/tool` names:
# - `load_rules` replaces the rules, for the running proxy. They divert nothing until `divert`, and after `stop_diverting`.
# - `print_status` prints `none`, `idle` or `diverting`, from the names of the rules alone. It fails if the tool does.
# - `is_intact` succeeds if the rules are complete, and lead to the running proxy.
# - `delete_rules`.
. ../../flush.sh
. ./proxy.sh
. ./nft.sh
. ./iptables.sh
: "${port?}" "${state_folder?}"

PATH=$PATH:/usr/sbin:/sbin
state=$state_folder/forward-$port run=/run/pulumi-zookeeper/forward-$port
unit=pulumi-zookeeper-forward-$port.service
unit_file=/etc/systemd/system/$unit

# The directory is private, because anyone who can open a lock file can hold the lock.
# shellcheck disable=SC2174 # its parent is shared
make_run_directory() { [ -d "$run" ] || mkdir -p -m 0700 "$run"; }
# The shell holds the lock through a hidden copy of the descriptor. SELinux logs a denial whenever nft inherits one.
with_lock() { make_run_directory && { flock 8 && "$@" 8>&-; } 8>>"$run/lock"; }
is_locked() { [ -e "$1" ] && ! flock -n -s "$1" true; }
has_keeper() { is_locked "$run/keeper"; }

resolve_address() {
  case $1 in
    *:*) echo "$1" ;;
    *[!0-9.]*) { getent ahostsv4 "$1" || getent ahosts "$1"; } | awk 'NR == 1 { print $1 }' ;;
    *) echo "$1" ;;
  esac | grep . || { echo "$1 has no address" >&2; return 1; }
}
write_state() {
  [ -d "$state" ] || { mkdir -p "$state" && flush_paths "$state_folder"; } || return 1
  echo "$2" | write_durably "$state/$1"
}
# shellcheck disable=SC2034 # the other files use these variables
read_destination() {
  [ -e "$state/destination" ] && read -r address pairs <"$state/destination" && read -r endpoints <"$state/endpoints" &&
    read_mark
}
read_mark() { [ ! -e "$state/mark" ] || read -r mark <"$state/mark"; }
# A new mark needs a new proxy, whose port then differs from the one in the rules, so that they are loaded again.
write_mark() {
  read_mark || return
  if [ "${1:-$mark}" != "$mark" ]; then retire_proxy && write_state mark "$1" && read_mark; fi
}
write_limits() { grep -qsx "$1" "$state/limits" || write_state limits "$1"; }
# write_destination HOST PAIRS OWN_ADDRESS. If nothing records where the server has listened, only the host's declared
# address and loopback are diverted, because any other address might admit clients that were locked out.
write_destination() {
  resolved=$(resolve_address "$1") || return 1
  if [ -n "$(ip -o address show to "$resolved" 2>/dev/null)" ]; then
    echo "cannot forward, because $resolved is an address of this host. Move it back to its own host" >&2
    return 1
  fi
  if [ ! -s "$state/endpoints" ]; then
    own=$(resolve_address "$3") && endpoints='' || return 1
    for pair in $2; do endpoints="$endpoints $own/${pair%:*} 127.0.0.1/${pair%:*}"; done
    write_state endpoints "$endpoints" || return 1
  fi
  if read_destination && [ "$address $pairs" = "$resolved $2" ]; then return; fi
  retire_proxy && write_state destination "$resolved $2" && read_destination
}

firewall() {
  [ -e "$run/tool" ] && read -r tool <"$run/tool" || return 1
  "${tool}_$1"
}
list_tools() { for tool in nft iptables; do ! command -v "$tool" >/dev/null || echo "$tool"; done; }
# Loads the rules with the first tool that can, because nftables lacks TPROXY before Linux 4.19. That tool is then kept.
load_rules() {
  [ ! -e "$run/tool" ] || { firewall load_rules; return; }
  failures='' listing=''
  for candidate in $(list_tools); do
    failure=$("${candidate}_load_rules" 2>&1) && { echo "$candidate" >"$run/tool"; return; }
    failures="$failures${failures:+; }$candidate: $(echo "$failure" | head -n 1)"
    "${candidate}_delete_rules" >/dev/null 2>&1
  done
  echo "${failures:-neither nft nor iptables}" >&2
  return 1
}
# for_each_tool FUNCTION reaches our rules whatever our files say, because saved rules may return after a reboot. A tool
# that fails may still have rules. The exception is an iptables that was never needed, on a host that has nft.
for_each_tool() {
  tools_status=0
  for candidate in $(list_tools); do
    if [ "$candidate" = iptables ] && command -v nft >/dev/null && ! grep -qs iptables "$run/tool"; then
      iptables_print_status >/dev/null 2>&1 || continue
    fi
    "${candidate}_$1" || tools_status=1
  done
  return "$tools_status"
}

# Makes the proxy and the rules match the files.
reconcile() {
  read_destination || return 1
  publish_limits
  [ -e "$state/stopped" ] || { start_proxy && { firewall is_intact || load_rules; }; } || return 1
  if [ -e "$state/on" ]; then firewall divert; else firewall stop_diverting; fi
}
stop_diverting() {
  [ ! -e "$state/on" ] || { rm "$state/on" && flush_paths "$state"; } || return 1
  for_each_tool stop_diverting
}
# Without a proxy, the rule of nftables passes packets on to the host's own server. The forwarding has then ended even if
# nft fails, whereas the rule of iptables would drop them.
stop_forwarding() {
  if [ -d "$state" ]; then touch "$state/stopped"; fi
  stop_diverting
  stop_status=$?
  stop_proxy && { [ "$stop_status" = 0 ] || { [ ! -e "$state/on" ] && grep -qs nft "$run/tool"; }; }
}
remove_forwarding() { stop_forwarding && for_each_tool delete_rules && remove_files; }
remove_files() { rm -rf "$run" && { [ ! -d "$state" ] || { rm -rf "$state" && flush_paths "$state_folder"; }; }; }
# Takes the lock itself, because the keeper needs it in order to exit.
remove_with_keeper() {
  with_lock stop_forwarding && rm -f "$state/destination" || return 1
  if [ -e "$unit_file" ]; then
    systemctl stop "$unit" && systemctl disable --quiet "$unit" && rm "$unit_file" && systemctl daemon-reload || return 1
    flush_paths "${unit_file%/*}" || return 1
  fi
  [ ! -e "$run/keeper" ] || flock -w 10 "$run/keeper" true
  with_lock remove_forwarding
}
