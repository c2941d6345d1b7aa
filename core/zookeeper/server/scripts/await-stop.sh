#!/bin/sh
# Waits for the detached stop commands of the server on a port. Prints `running=yes` if one outlives its time limit.
. ../await-stop-command.sh
: "${port?}"

await_stop_command "$port" || echo running=yes
