#!/bin/sh
# Fails if a tool that other scripts need is missing or incompatible. In a pipe, a missing tool prints nothing, which
# would pass for "nothing found".

fail() { echo "$1 is missing, or does not work as GNU's" >&2; exit 1; }

for tool in cmp flock getent pgrep readlink sha256sum stat timeout xargs; do command -v "$tool" >/dev/null || fail "$tool"; done
[ "$(echo a b | awk '{ print $2 }')" = b ] || fail awk
[ "$(find / -maxdepth 0 -printf %f)" = / ] || fail find
[ "$(echo a | sed -E 's/(a)/b/')" = b ] || fail sed
printf 'a\0b\0' | grep -qzx b || fail grep
[ "$(printf 'b:\na:\n' | sort | cut -d : -f 1 | tr -d '\n')" = ab ] || fail "sort, cut or tr"
