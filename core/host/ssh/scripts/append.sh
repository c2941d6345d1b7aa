#!/bin/sh
# Reads three lines from standard input: the path of a file, whose directory it creates, and the arguments of `require_turn`,
# which are empty without a host lock. Then appends the text that follows, syncs it, and prints dd's count of the bytes
# written. Ends when its input ends, or with 75 when a later run has claimed the host.
. ../../flush.sh
. ../../safe-paths.sh
. ./enter-turn.sh

IFS= read -r file && IFS= read -r turn_file && IFS= read -r holder || exit 1
directory=${file%/*}
[ -d "$directory" ] || (umask 077 && enter_dir "$directory" create) || exit
enter_parent "$file"
file=${PWD%/}/$file_name
[ -e "$file" ] || { true >>"$file" && flush_paths .; } || exit
cd /
export LC_ALL=C

# Locks only once the text has arrived, so that a dead connection cannot keep the next run waiting. See take-turn.sh.
pass_chunk() {
  chunk=$(dd bs=64k count=1 2>/dev/null; echo .)
  [ -z "$turn_file" ] || { flock -s 8 && require_turn "$turn_file" "$holder" 2>/dev/null; } || return
  printf %s "${chunk%.}"
}

while :; do
  # Opening the directory again releases the lock of the previous chunk.
  [ -z "$turn_file" ] || exec 8<"${turn_file%/*}"
  # Both dd processes start before the text arrives, because writes may be paused by then.
  dd_report=$(pass_chunk | dd bs=64k conv=fsync 2>&1 >> "$file") || { echo "$dd_report" >&2; exit 1; }
  case $dd_report in 0+0*) break ;; esac
  echo "$dd_report"
done
[ -z "$turn_file" ] || require_turn "$turn_file" "$holder"
