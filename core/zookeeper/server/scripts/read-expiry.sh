#!/bin/sh
# Shows whether the server on $port was started with $expiry_flag, the JVM flag that keeps it from deleting empty containers
# and expired TTL znodes (expiry.ts). Prints `expiry=suspended` for each of its processes that was, `expiry=disabled` for
# each with $disabled_flag, and `expiry=normal` for each other.
# $contained_with is the dataDir of a server in a container, or empty.
. ../../discovery/servers.sh
: "${port?}" "${contained_with?}" "${expiry_flag?}" "${disabled_flag?}"

find_servers "$port" "$contained_with" || exit 1
for listener in $listeners; do
  pid=${listener#*/}
  if grep -qzx -e "_JAVA_OPTIONS=.*$expiry_flag" "/proc/$pid/environ"; then
    echo expiry=suspended
  elif grep -qzx -e "_JAVA_OPTIONS=.*$disabled_flag" "/proc/$pid/environ"; then
    echo expiry=disabled
  else
    echo expiry=normal
  fi
done
