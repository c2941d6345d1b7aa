#!/bin/sh
# Reads a mark from standard input, then one request per line: `START LENGTH FILE`. Answers each with the bytes, the mark,
# and `+`, or `-` if there is no such file.
. ../../safe-paths.sh

# Checking a link starts programs, which would lengthen the write pause, so the last resolved directory is remembered.
print_range() {
  directory=${file%/*}/
  [ "$directory" -ef "$resolved" ] || { enter_dir "$directory"; resolved=$PWD; }
  enter_parent "$resolved/${file##*/}"
  dd if="./$file_name" bs=256K iflag=nofollow,skip_bytes,count_bytes,fullblock skip="$start" count="$length" status=none
}

resolved=
read -r mark || exit 1
while read -r start length file; do
  if [ ! -e "$file" ]; then sign=-
  elif print_range; then sign=+
  elif [ -e "$file" ]; then exit 1
  else sign=-
  fi
  # A working directory would keep its disk from being unmounted.
  cd /
  printf %s "$mark$sign"
done
