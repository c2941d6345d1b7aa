#!/bin/sh
# Prints the last line of a file that matches a basic regular expression, and nothing if the file is missing.
# A power cut can leave zero bytes in a log, after which grep prints no line without -a.
: "${file?}" "${pattern?}"
grep -ah "$pattern" "$file" | tail -n 1
