#!/bin/sh
# Prints the whole seconds since the process `pid` started, or 0 if it has ended.
. ./read-start-ticks.sh
: "${pid?}"
start_ticks=$(read_start_ticks "$pid")
[ -n "$start_ticks" ] || { echo 0; exit 0; }
now_ticks=$(read_now_ticks)
echo $(((now_ticks - start_ticks) / $(getconf CLK_TCK)))
