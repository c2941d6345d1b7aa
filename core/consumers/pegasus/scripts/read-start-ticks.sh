# shellcheck shell=sh
# read_start_ticks PID: prints when a process started, in clock ticks since boot, or nothing if it has ended.
#
# That is field 22 of /proc/PID/stat. The first two fields are cut off, because the process's name may contain spaces.
read_start_ticks() { awk '{ sub(/.*\) /, ""); print $20 }' "/proc/$1/stat" 2>/dev/null; }

# Prints the present time, in clock ticks since boot. `self` is the awk process above, which has only just started.
read_now_ticks() { read_start_ticks self; }
