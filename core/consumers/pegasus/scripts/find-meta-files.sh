#!/bin/sh
# Prints `config=PATH` for a running meta server's configuration, and `script=PATH` for each run.sh near its working
# directory. A release has run.sh one or two folders above the server's own.
: "${pid?}" "${config?}"
folder=$(readlink "/proc/$pid/cwd") || exit 1
case $config in /*) echo "config=$config" ;; *) echo "config=$folder/$config" ;; esac
for script in "$folder/run.sh" "$folder/../run.sh" "$folder/../../run.sh"; do
  [ ! -x "$script" ] || echo "script=$script"
done
