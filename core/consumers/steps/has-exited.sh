#!/bin/sh
# Prints `exited` if a process is gone or is exiting, and `runs` otherwise.
. ../../host/sockets.sh
: "${pid?}"
if is_ending "$pid"; then echo exited; else echo runs; fi
