#!/bin/sh
# Prints each argument that refers to the same file as `path`, for example through a link.
: "${path?}"
for file; do [ ! "$path" -ef "$file" ] || printf '%s\n' "$file"; done
