#!/bin/sh
# Prints whether a file is `older` or `newer` than a process, or that the process has `ended`.
#
# The wall clock is read afterwards and ticks are rounded down, so a file written just before the start is `older`.
. ./read-start-ticks.sh
: "${pid?}" "${path?}"
process=$(read_start_ticks "$pid")
[ -n "$process" ] || { echo ended; exit 0; }
[ -e "$path" ] || { echo newer; exit 0; }
set -e
ticks=$(getconf CLK_TCK)
changed=$(LC_ALL=C stat -L -c %.3Z "$path")
present=$(read_start_ticks self)
LC_ALL=C awk -v ran=$((present - process - 1)) -v ticks="$ticks" -v changed="$changed" -v now="$(date +%s.%N)" \
  'BEGIN { print (now - changed >= ran / ticks ? "older" : "newer") }'
