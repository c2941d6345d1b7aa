#!/bin/sh
# Reads a mark from standard input, then one request per line: `START LENGTH FILE`. Answers each with the bytes, the mark,
# and `+`, or `-` if there is no such file.

read -r mark || exit 1
while read -r start length file; do
  if dd if="$file" bs=256K iflag=skip_bytes,count_bytes,fullblock skip="$start" count="$length" status=none; then sign=+
  elif [ -e "$file" ]; then exit 1
  else sign=-
  fi
  printf %s "$mark$sign"
done
