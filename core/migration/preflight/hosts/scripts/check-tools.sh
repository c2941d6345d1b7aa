#!/bin/sh
# Fails if a tool that other scripts need is missing or incompatible.
. ../../../../host/builtins.sh
. ../../../../host/try-tools.sh

broken=$(list_broken_tools)
if [ -z "$broken" ]; then exit 0; fi
broken=$(split_lines "$broken" printf '%s; ')
echo "missing, or not working as expected: ${broken%; }" >&2
exit 1
