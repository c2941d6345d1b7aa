#!/bin/sh
# Tells whether a process can have loaded the present contents of a file. Prints `older` if the file `path` was last
# changed before the process `pid` started, `newer` if it was changed since or is missing, or `ended` without a process.
#
# The start of a process is known in clock ticks since boot, and the change of a file by the wall clock, so their ages are
# compared. A file that was written just before the start must come out as `older`, so both ages err in that direction.
. ./read-start-ticks.sh
: "${pid?}" "${path?}"
start_ticks=$(read_start_ticks "$pid")
[ -n "$start_ticks" ] || { echo ended; exit 0; }
[ -e "$path" ] || { echo newer; exit 0; }
set -e
ticks_per_second=$(getconf CLK_TCK)
# %.3Z is the file's ctime, in seconds with three decimals. Unlike the mtime, it cannot be set back, as by `cp -p`.
changed_at=$(LC_ALL=C stat -L -c %.3Z "$path")

now_ticks=$(read_now_ticks)
# Ticks are rounded. Taking one off makes the process look younger, never older.
process_age_ticks=$((now_ticks - start_ticks - 1))
# The wall clock is read after the ticks, which makes the file look older, never younger.
now=$(date +%s.%N)

# The ages are compared in awk, because sh has no fractions.
LC_ALL=C awk -v process_age_ticks="$process_age_ticks" -v ticks_per_second="$ticks_per_second" \
  -v changed_at="$changed_at" -v now="$now" '
  BEGIN {
    file_age = now - changed_at
    process_age = process_age_ticks / ticks_per_second
    print (file_age >= process_age ? "older" : "newer")
  }'
