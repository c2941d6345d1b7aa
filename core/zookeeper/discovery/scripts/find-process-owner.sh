#!/bin/sh
# Prints `owner=USER`, unless the process has ended, has another root directory or runs a setuid program.
: "${pid?}"

[ "/proc/$pid/root" -ef / ] && [ ! -u "/proc/$pid/exe" ] || exit 0
stat -c owner=%U "/proc/$pid" 2>/dev/null || :
