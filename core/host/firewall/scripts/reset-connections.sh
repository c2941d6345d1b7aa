#!/bin/sh
# Resets the connections in a given state on the local ports in the arguments, where `ss -K` works. Prints nothing.
# Sockets with the mark in $mark_file, or else with $spared_mark, are left alone.
: "${state?}" "${spared_mark?}" "${mark_file?}"

PATH=$PATH:/usr/sbin:/sbin
[ ! -e "$mark_file" ] || read -r spared_mark <"$mark_file"
for port; do ss -K state "$state" sport = ":$port" and fwmark != "$spared_mark" >/dev/null 2>&1 || true; done
