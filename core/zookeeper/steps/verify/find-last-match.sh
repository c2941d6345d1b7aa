#!/bin/sh
# Prints the last line of a file that matches a basic regular expression, and nothing if the file is missing.
: "${file?}" "${pattern?}"
grep -h "$pattern" "$file" | tail -n 1
