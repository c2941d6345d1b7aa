#!/bin/sh
# Resets the connections in a given state on the local ports in the arguments, where `ss -K` works. Prints nothing.
: "${state?}"

PATH=$PATH:/usr/sbin:/sbin
for port; do ss -K state "$state" sport = ":$port" >/dev/null 2>&1 || true; done
