#!/bin/sh
# Prints `file=PATH` for each file from which systemd builds the command line and the environment of $unit. The arguments are the
# files that we edit. One of those is printed under that name, even if systemd knows it by another.
: "${unit?}"

[ -d /run/systemd/system ] || exit 0
properties=$(systemctl show -p FragmentPath -p DropInPaths -p EnvironmentFiles -- "$unit") || exit 1

# The lines are like `EnvironmentFiles=/etc/default/orders (ignore_errors=yes)`, and their paths may have wildcards.
for path in $(echo "$properties" | sed 's/^[A-Za-z]*=//; s/ (ignore_errors=.*//'); do
  for edited in "$@"; do
    if [ "$path" -ef "$edited" ]; then path=$edited; fi
  done
  printf 'file=%s\n' "$path"
done
