#!/bin/sh
# Prints the kernel's tables of IPv4 and IPv6 addresses in $directory, such as /proc/net. A kernel may lack either protocol.
: "${directory?}"

set --
for table in "$directory/fib_trie" "$directory/if_inet6"; do
  if [ -e "$table" ]; then set -- "$@" "$table"; fi
done
if [ $# -gt 0 ]; then cat -- "$@"; fi
