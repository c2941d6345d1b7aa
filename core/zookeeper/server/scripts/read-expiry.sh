#!/bin/sh
# Prints `expiry=suspended` or `expiry=normal` for each process of the server on a port.
. ../../discovery/servers.sh
: "${port?}" "${contained_with?}" "${expiry_flag?}"

pids=$(servers "$port" "$contained_with") || exit 1
for pid in $pids; do
  if grep -qzx -e "_JAVA_OPTIONS=.*$expiry_flag" "/proc/$pid/environ"; then echo expiry=suspended; else echo expiry=normal; fi
done
