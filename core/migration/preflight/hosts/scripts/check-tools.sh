#!/bin/sh
# Fails if a tool that other scripts need is missing or incompatible.
. ../../../../host/try-tools.sh

broken=$(list_broken_tools | while read -r tool; do printf '%s; ' "$tool"; done)
[ -z "$broken" ] || { echo "missing, or not working as expected: ${broken%; }" >&2; exit 1; }
