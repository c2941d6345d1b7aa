#!/bin/sh
# Prints the path of each regular file in the directories given as arguments.
for directory; do
  for file in "$directory"/*; do [ ! -f "$file" ] || printf '%s\n' "$file"; done
done
