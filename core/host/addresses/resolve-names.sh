#!/bin/sh
# Prints `address=ADDRESS NAME` for each address of each name in "$@".
for name in "$@"; do
  # getent exits with 2 if the name is unknown.
  records=$(getent ahosts "$name") || [ $? = 2 ] || exit 1
  # getent repeats each address for every socket type.
  echo "$records" | awk -v name="$name" 'NF { print "address=" $1, name }' | sort -u
done
