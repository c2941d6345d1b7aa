#!/bin/sh
# Prints `address=ADDRESS NAME` for each address of each name in "$@".
for name in "$@"; do
  # getent exits with 2 if the name is unknown.
  found=$(getent ahosts "$name") || [ $? = 2 ] || exit 1
  echo "$found" | awk -v name="$name" 'NF { print "address=" $1, name }' | sort -u
done
