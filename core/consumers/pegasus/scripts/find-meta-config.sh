#!/bin/sh
# Prints `config=PATH` with the absolute path of the configuration file of a running Pegasus meta server.
#
# `config` is the path on the command line of the process `pid`, and may be relative to its working directory. `owner`
# is the user of the process, or empty.
. ../../../host/print-field.sh
. ../../../host/process-owner.sh
: "${pid?}" "${config?}" "${owner?}"

# Both branches change into /proc/$pid. `enter_process` also fails unless the process there still belongs to `owner`,
# because another user's process may have taken the pid since the meta server was found.
if [ -n "$owner" ]; then
  enter_process "$pid" "$owner" || exit 1
else
  cd "/proc/$pid" || exit 1
fi
# In /proc/$pid, `cwd` links to the process's working directory.
working_directory=$(readlink cwd) || exit 1
case $config in
  /*) print_field config "$config" ;;
  *) print_field config "$working_directory/$config" ;;
esac
