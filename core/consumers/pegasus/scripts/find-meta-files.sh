#!/bin/sh
# Prints `config=PATH` for a running meta server's configuration, and `script=PATH` for each run.sh near its working
# directory. In a release, run.sh is one or two directories above the server's working directory.
. ../../../host/print-field.sh
: "${pid?}" "${config?}"
directory=$(readlink "/proc/$pid/cwd") || exit 1
case $config in /*) print_field config "$config" ;; *) print_field config "$directory/$config" ;; esac
for script in "$directory/run.sh" "$directory/../run.sh" "$directory/../../run.sh"; do
  [ ! -x "$script" ] || print_field script "$script"
done
