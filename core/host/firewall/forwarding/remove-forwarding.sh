#!/bin/sh
# Removes all that forwards $port on this host: the proxy, the keeper process that would restart it, the firewall rules and
# the files. Prints nothing.
. ./forwarding.sh

remove_forwarding_and_keeper
