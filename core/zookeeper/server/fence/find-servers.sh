#!/bin/sh
# Prints the pids of the servers that listen on $port. $contained_with is the dataDir of a server in a container, or empty.
# During a cutover, pin.py runs this to make sure that a server which was down beforehand has not been started since.
. ../../discovery/servers.sh
: "${port?}" "${contained_with?}"

servers "$port" "$contained_with" 2>/dev/null
