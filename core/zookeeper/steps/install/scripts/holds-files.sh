# shellcheck shell=sh
# `holds_files PATH` tests whether a path is a file or has a file below it. A mount point stays when its data is removed,
# so a directory counts as removed once it holds no file. One that cannot be searched may hold some.

holds_files() {
  if [ ! -e "$1" ] && [ ! -L "$1" ]; then return 1; fi
  first_file=$(find "$1" ! -type d -print -quit) || return 0
  [ -n "$first_file" ]
}
