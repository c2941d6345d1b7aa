#!/bin/sh
# Reads three lines from standard input: the path of a file, whose directory it creates, and the arguments of `require_turn`,
# which are empty without a host lock. Then appends everything that follows, syncs it, and prints dd's count of the bytes
# written, followed by `size=BEFORE AFTER` with the file's size in bytes. Ends when its input ends.
#
# The host lock is checked only once, because writes may be paused during an append. A later run's claim kills every process
# that has the file `.appenders` open instead (take-turn.sh).
. ../../flush.sh
. ../../safe-paths.sh
. ./enter-turn.sh

IFS= read -r file && IFS= read -r turn_file && IFS= read -r holder || exit 1
if [ -n "$turn_file" ]; then
  (umask 077 && : >> "$turn_file.appenders") && exec 8< "$turn_file.appenders" && flock -s 8 || exit 1
  require_turn "$turn_file" "$holder"
fi
directory=${file%/*}
[ -d "$directory" ] || (umask 077 && enter_dir "$directory" create) || exit
enter_parent "$file"
file=${PWD%/}/$file_name
[ -e "$file" ] || { true >>"$file" && flush_paths .; } || exit
cd /
export LC_ALL=C
size=$(stat -L -c %s "$file") || exit
# Without notrunc, the dd of uutils empties the file when its input ends.
while dd_report=$(dd bs=64k count=1 conv=fsync,notrunc 2>&1 >> "$file"); do
  case $dd_report in 0+0*) exit ;; esac
  previous_size=$size
  size=$(stat -L -c %s "$file") || exit
  printf '%s\nsize=%s %s\n' "$dd_report" "$previous_size" "$size"
done
echo "$dd_report" >&2
exit 1
