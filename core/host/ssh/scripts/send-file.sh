#!/bin/sh
# Prints `length=BYTES` on standard error, then sends that many bytes of a file, from `offset` on. If `last_bytes` is not
# empty, at most that many bytes are sent, from the end.
#
# The padding is the zeros at the end, except for fewer than 64 of them, and a binary search finds its start. If a server
# appends to the log meanwhile, only the earlier bytes are sent: zeros that it has partly overwritten would look like data
# after the end of the log. cmp exits with 0 for equal, 1 for different, and more for an error. -i and -n need GNU cmp.
: "${path?}" "${offset?}" "${without_padding?}" "${last_bytes?}"

set -eu
exec < "$path"
size=$(stat -L -c %s -- /dev/fd/0)
length=$((size - offset))
if [ $length -lt 0 ]; then length=0; fi
data=0
while [ -n "$without_padding" ] && [ $((length - data)) -gt 64 ]; do
  middle=$(((data + length) / 2))
  code=0
  cmp -s -n $((length - middle)) -i $((offset + middle)):0 -- /dev/fd/0 /dev/zero || code=$?
  case $code in
    0) length=$middle ;;
    1) data=$middle ;;
    *) echo "cmp ended with $code" >&2; exit $code ;;
  esac
done
skip=$offset
if [ -n "$last_bytes" ] && [ $length -gt "$last_bytes" ]; then skip=$((offset + length - last_bytes)) length=$last_bytes; fi
echo "length=$length" >&2
exec dd bs=256K iflag=skip_bytes,count_bytes,fullblock skip="$skip" count="$length" status=none
