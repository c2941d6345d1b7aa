#!/bin/sh
# Prints the path of each regular file in the folders given as arguments.
for folder; do
  for file in "$folder"/*; do [ ! -f "$file" ] || echo "$file"; done
done
