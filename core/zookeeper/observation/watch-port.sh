#!/bin/sh
# Runs watch-port.py, whose text is $program, on the ports in "$@".
. ../../host/python.sh
: "${program?}" "${seconds?}" "${ignored_address?}"

find_python && cd / && "$python" -E -S -c "$program" "$seconds" "$ignored_address" "$@"
