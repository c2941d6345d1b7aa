#!/bin/sh
# Stops forwarding new connections. Established connections stay forwarded. Prints nothing.
. ./routing.sh

[ ! -e "$state" ] || with_lock stop_forwarding
