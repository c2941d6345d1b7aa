#!/bin/sh
# Implements `Host.readStream`: prints `length=BYTES` on standard error, then sends that many bytes of the file $path, from
# $offset on. With $without_padding, the zeros at the end of the file are left out. If $last_bytes is not empty, at most that
# many bytes are sent, from the end.
. ../../padding.sh
. ../../safe-paths.sh
: "${path?}" "${offset?}" "${without_padding?}" "${last_bytes?}"

set -eu
# This sets $file_size, and makes the file standard input, which `measure_without_padding` and dd then read.
open_file "$path"

# The range to send is $length bytes from $start. It begins as the whole rest of the file, and each option shortens it.
start=$offset
length=$((file_size - start))
if [ "$length" -lt 0 ]; then length=0; fi
if [ -n "$without_padding" ]; then length=$(measure_without_padding "$start" "$length"); fi
if [ -n "$last_bytes" ] && [ "$length" -gt "$last_bytes" ]; then
  start=$((start + length - last_bytes))
  length=$last_bytes
fi

echo "length=$length" >&2
exec dd bs=256K iflag=skip_bytes,count_bytes,fullblock skip="$start" count="$length" status=none
