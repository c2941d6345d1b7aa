#!/bin/sh
# Stops a server, and waits for its processes to exit. Prints nothing if they are gone, and otherwise their pids and the output of
# the stop command. `stop_server` in stop-server.sh does the work.
#   port             The server's client port, by which its processes are found.
#   stop_command     The shell text that stops the server.
#   timeout_seconds  How long to wait for the processes to exit.
#   contained_with   The dataDir of a server that may run in a container, by which it is then found. Otherwise empty.
#
# These options are on if they are not empty:
#   kill_first       Send SIGKILL to the processes before the command runs.
#   detach           Return as soon as the processes are gone, although the command may still run.
#   always           Run the command even if nothing listens on the port.
. ../stop-server.sh
: "${port?}" "${stop_command?}" "${timeout_seconds?}" "${contained_with?}" "${kill_first?}" "${detach?}" "${always?}"

stop_server "$port" "$stop_command" "$timeout_seconds" "$contained_with" ${kill_first:+kill} ${detach:+detach} ${always:+always}
