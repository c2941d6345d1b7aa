#!/bin/sh
# Prints the processes that listen on the ports in "$@". Open files are only searched for a port that is taken.
. ./sockets.sh
. ./print-processes.sh

for port in "$@"; do
  pids=$(listeners "$port") || exit 1
  print_listeners "$port" "$pids"
done
