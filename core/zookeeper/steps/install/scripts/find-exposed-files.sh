#!/bin/sh
# Prints `exposed=PATH` for each file in the arguments that its group or others may access.

for path; do [ ! -e "$path" ] || find -H "$path" -perm /077 -printf 'exposed=%p\n'; done
