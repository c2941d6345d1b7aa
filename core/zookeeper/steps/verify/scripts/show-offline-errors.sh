#!/bin/sh
# Prints the first errors and the last lines of the offline server's log.
: "${folder?}"
grep -aE "ERROR|Exception|Error" "$folder/offline.log" | head -n 5
tail -n 3 "$folder/offline.log"
