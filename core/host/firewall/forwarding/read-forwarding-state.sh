#!/bin/sh
# Prints `state=` and one of the values of `ForwardingState`.
. ./forwarding.sh

statuses=$(for_each_tool print_status 2>/dev/null) || statuses="$statuses unknown"
is_kept() { has_keeper && read_destination && is_proxy_answering && firewall is_intact && [ -e "$state/on" ]; }

case $statuses in
  *diverting*) if is_kept; then echo state=kept; else echo state=unkept; fi; exit ;;
  *idle* | *unknown*) has_leftovers=yes ;;
  *) has_leftovers= ;;
esac
if [ -e "$state/on" ]; then echo state=unkept
elif [ -n "$has_leftovers" ] || [ -e "$state" ] || [ -e "$unit_file" ] || has_proxy; then echo state=left
else echo state=none
fi
