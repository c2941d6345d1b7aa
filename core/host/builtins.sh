# shellcheck shell=sh disable=SC2034 # the scripts that include this file read the variables
# Stands in for small programs that scripts would otherwise start hundreds of times in one command. These functions set a
# variable instead of printing, because `$(function)` costs a process too.

newline='
'

# Sets $own_uid to what `id -u` prints.
read_own_uid() {
  if [ -r /proc/self/status ]; then
    while read -r own_key _ own_uid _; do
      if [ "$own_key" = Uid: ]; then return 0; fi
    done </proc/self/status
  fi
  own_uid=$(id -u)
}

is_root() {
  read_own_uid && [ "$own_uid" = 0 ]
}

# has_content FILE
# `test -s` does not work in /proc, where every file has the size 0.
has_content() {
  [ -r "$1" ] && read -r _ <"$1"
}

# split_lines TEXT COMMAND…
# Runs the command once, with each line of TEXT that is not empty as a further argument.
split_lines() {
  split_text=$1
  shift
  set -f
  IFS=$newline
  # shellcheck disable=SC2086 # splits at line breaks
  set -- "$@" $split_text
  unset IFS
  set +f
  "$@"
}

# find_existing_directory PATH
# Sets $existing_directory to the absolute path if that is a directory, and otherwise to its nearest ancestor that is one.
find_existing_directory() {
  existing_directory=$1
  while [ ! -d "$existing_directory" ]; do
    case $existing_directory in
      ?*/*) existing_directory=${existing_directory%/*} ;;
      /*) existing_directory=/ ;;
      *) existing_directory=. ;;
    esac
  done
}
