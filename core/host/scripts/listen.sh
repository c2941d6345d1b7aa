#!/bin/sh
# Runs the text of listen.py for the ports in "$@". Prints `cannot` if the host has no working Python.
. ../python.sh
: "${program?}"

cd / && { find_python && "$python" -E -S -c "$program" "$@"; } 2>/dev/null && exit
echo cannot
cat >/dev/null
