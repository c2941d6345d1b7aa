#!/bin/sh
# Prints the pids of the servers that listen on the port, for the pin of a server that was not running when it was armed.
. ../../discovery/servers.sh
: "${port?}" "${contained_with?}"

servers "$port" "$contained_with" 2>/dev/null
