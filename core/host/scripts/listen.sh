#!/bin/sh
# Listens on the ports in "$@" with the first interpreter that works, given the texts of listen.pl and listen.py.
# Prints `listening PORT…` for the ports that were free, or `cannot`. Ends with its input, or 30 s after the last heartbeat.
: "${perl?}" "${python?}"

perl -e "$perl" "$@" 2>/dev/null && exit
for program in python3 python /usr/libexec/platform-python; do "$program" -c "$python" "$@" 2>/dev/null && exit; done
echo cannot
cat >/dev/null
