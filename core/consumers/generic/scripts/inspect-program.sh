#!/bin/sh
# Prints what the process $pid was started with, or nothing if it has ended. The arguments are pairs of a file that we edit, and a
# path that the process names.
#   environment=BASE64
#   same=EDITED    the process's path leads to the edited file
#   other=NAMED    it leads to another file
: "${pid?}"

cd "/proc/$pid" 2>/dev/null || exit 0
environment=$(base64 <environ) || exit 1
echo "environment=$(echo "$environment" | tr -d '\n')"

while [ $# -gt 0 ]; do
  # `root` and `cwd` show a path as the process sees it, also in a container.
  case $2 in
    /*) seen=root$2 ;;
    *) seen=cwd/$2 ;;
  esac
  if [ "$seen" -ef "$1" ]; then
    printf 'same=%s\n' "$1"
  elif [ -e "$seen" ]; then
    printf 'other=%s\n' "$2"
  fi
  shift 2
done
