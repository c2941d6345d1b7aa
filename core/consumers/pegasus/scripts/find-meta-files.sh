#!/bin/sh
# Prints `config=PATH` for a running meta server's configuration, and `script=PATH` for each run.sh near its working
# directory. In a release, run.sh is one or two directories above the server's working directory.
: "${pid?}" "${config?}"
directory=$(readlink "/proc/$pid/cwd") || exit 1
case $config in /*) echo "config=$config" ;; *) echo "config=$directory/$config" ;; esac
for script in "$directory/run.sh" "$directory/../run.sh" "$directory/../../run.sh"; do
  [ ! -x "$script" ] || echo "script=$script"
done
