#!/bin/sh
# Reads the path of a file from standard input and creates its directory. Then appends everything that follows, syncs it,
# and prints dd's count of the bytes written. Ends when its input ends.
. ../../flush.sh
. ../../safe-paths.sh

IFS= read -r file || exit 1
directory=${file%/*}
[ -d "$directory" ] || { (umask 077 && enter_dir "$directory" create) && flush_paths "${directory%/*}"; } || exit
enter_parent "$file"
file=${PWD%/}/$file_name
cd /
export LC_ALL=C
while dd_report=$(dd bs=64k count=1 conv=fsync 2>&1 >> "$file"); do
  case $dd_report in 0+0*) exit ;; esac
  echo "$dd_report"
done
echo "$dd_report" >&2
exit 1
