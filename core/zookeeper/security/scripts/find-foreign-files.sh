#!/bin/sh
# Prints `foreign=PATH` for each path in "$@" that exists and is not a regular file owned by $user.
: "${user?}"

for path; do
  [ -e "$path" ] || [ -L "$path" ] || continue
  [ -f "$path" ] && [ ! -L "$path" ] && [ "$(stat -c %U "$path")" = "$user" ] || echo "foreign=$path"
done
