#!/bin/sh
# Prints the journal of every migration on this host, each after a line with the byte 1 and its directory.
: "${state_dir?}"

for journal in "$state_dir"/migration-*/journal.jsonl; do
  [ -e "$journal" ] || continue
  printf '\001%s\n' "${journal%/*}"
  cat "$journal"
done
