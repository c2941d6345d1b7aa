#!/bin/sh
# Opens temporary listeners on the ports in "$@", for listen.ts. $program is the text of listen.py, which prints
# `listening PORT…` and runs until standard input ends. Prints `cannot` if the host has no working Python.
. ../python.sh
: "${program?}" "${vetted_python?}"

run_listeners() {
  find_python && "$python" -E -S -c "$program" "$@"
}

if cd / && run_listeners "$@" 2>/dev/null; then exit 0; fi
echo cannot
# The caller expects the script to run until it closes standard input.
cat >/dev/null
