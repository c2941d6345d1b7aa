#!/bin/sh
# Prints the whole seconds since a process started, or 0 if it has ended.
. ./read-start-ticks.sh
: "${pid?}"
process=$(read_start_ticks "$pid")
[ -n "$process" ] || { echo 0; exit 0; }
echo $((($(read_start_ticks self) - process) / $(getconf CLK_TCK)))
