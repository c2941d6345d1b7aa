#!/bin/sh
# Creates the mark of a closed client port. It is a transaction log without records: "ZKLG", int 2, long 0.
: "${mark?}"
set -e
mkdir -p "${mark%/*}"
[ -s "$mark" ] || printf 'ZKLG\0\0\0\002\0\0\0\0\0\0\0\0' > "$mark"
