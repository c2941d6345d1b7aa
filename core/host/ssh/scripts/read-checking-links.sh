#!/bin/sh
# Prints the beginning of a file, unless its path leads through an untrusted link.
. ../../safe-paths.sh
: "${path?}" "${max_bytes?}"

enter_parent "$path"
exec dd if="./$file_name" bs=256K iflag=nofollow,count_bytes,fullblock count="$max_bytes" status=none
