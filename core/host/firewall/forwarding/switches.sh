# shellcheck shell=sh
# Three files in the directory $state say what is wanted of a forwarding. Its keeper, a background process, makes the proxy and the
# firewall rules match them every second:
#
#   destination   exists once the forwarding has been prepared
#   on            asks for new connections to be diverted to the proxy
#   stopped       forbids the proxy to run
. ./paths-and-locks.sh

has_destination() {
  [ -e "$state/destination" ]
}

is_switched_on() {
  [ -e "$state/on" ]
}

is_proxy_forbidden() {
  [ -e "$state/stopped" ]
}

allow_proxy() {
  if is_proxy_forbidden; then rm -f "$state/stopped"; fi
}
