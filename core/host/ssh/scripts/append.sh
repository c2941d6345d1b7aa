#!/bin/sh
# Reads the path of a file from standard input and creates its directory. Then appends everything that follows, syncs it,
# and prints dd's count of the bytes written. Ends when its input ends.

IFS= read -r file || exit 1
folder=${file%/*}
[ -d "$folder" ] || { mkdir -p -m 0700 "$folder" && sync "${folder%/*}"; } || exit 1
export LC_ALL=C
while said=$(dd bs=64k count=1 conv=fsync 2>&1 >> "$file"); do
  case $said in 0+0*) exit ;; esac
  echo "$said"
done
echo "$said" >&2
exit 1
