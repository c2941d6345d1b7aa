# shellcheck shell=sh
# Field 22 of /proc/PID/stat is the start of a process in ticks since boot, so the value for `self` is the present.
read_start_ticks() { awk '{ sub(/.*\) /, ""); print $20 }' "/proc/$1/stat" 2>/dev/null; }
