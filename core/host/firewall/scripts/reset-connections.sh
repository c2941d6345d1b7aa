#!/bin/sh
# Resets the connections in a given state on the local ports in the arguments, where `ss -K` works. Prints nothing.
# Sockets with $spared_mark are left alone.
: "${state?}" "${spared_mark?}"

PATH=$PATH:/usr/sbin:/sbin
for port; do ss -K state "$state" sport = ":$port" and fwmark != "$spared_mark" >/dev/null 2>&1 || true; done
