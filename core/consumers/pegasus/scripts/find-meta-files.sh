#!/bin/sh
# Prints `config=PATH` for a running meta server's configuration, and `tools=DIRECTORY` for each copy of Pegasus's run.sh near its
# working directory: in a source tree above it, or in the separate package of tools beside it.
#
# The script will be run as `owner`, so it is left out if anybody but that user or root could change what it starts.
. ../../../host/print-field.sh
: "${pid?}" "${config?}" "${owner?}"

# Prints a path in or above the working directory that another user can change. A sticky parent, such as /tmp, is safe.
find_untrusted() {
  find . '(' ! -type l -perm /022 -o ! -user root ! -user "$owner" ')' -print -quit || return
  while [ "$PWD" != / ]; do
    cd .. || return
    find . -maxdepth 0 '(' -perm /022 ! -perm -1000 -o ! -user root ! -user "$owner" ')' || return
  done
}

directory=$(readlink "/proc/$pid/cwd") || exit 1
case $config in /*) print_field config "$config" ;; *) print_field config "$directory/$config" ;; esac
[ -n "$owner" ] || exit 0
for tools in "$directory" "$directory/.." "$directory/../.." "$directory"/../*tools* "$directory"/../../*tools*; do
  if [ -f "$tools/run.sh" ] && grep -q pegasus_shell "$tools/run.sh"; then
    tools=$(readlink -f "$tools")
    untrusted=$(cd "$tools" && find_untrusted) || continue
    [ -n "$untrusted" ] || print_field tools "$tools"
  fi
done
