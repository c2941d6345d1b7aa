#!/bin/sh
# Stops the server on $port with $stop_command, and waits up to $timeout_seconds for it to exit. Prints nothing if its processes
# are gone, and otherwise their pids and the output of the command. stop-server.sh describes the other parameters. The last
# three turn on its options if they are not empty.
. ../stop-server.sh
: "${port?}" "${stop_command?}" "${timeout_seconds?}" "${kill_first?}" "${contained_with?}" "${detach?}" "${always?}"

stop_server "$port" "$stop_command" "$timeout_seconds" "$contained_with" ${kill_first:+kill} ${detach:+detach} ${always:+always}
