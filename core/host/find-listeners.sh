#!/bin/sh
# Prints the processes that listen on the ports in "$@", for `findListeners` in sockets.ts. print-processes.sh describes the
# output. The open files of all processes are searched only for a port that is taken.
. ./sockets.sh
. ./print-processes.sh

for port in "$@"; do
  pids=$(list_listener_pids "$port") || exit 1
  print_listeners "$port" "$pids"
done
