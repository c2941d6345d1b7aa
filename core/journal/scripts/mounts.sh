# shellcheck shell=sh
# `is_mounted PATH` tests for a mount point. No part of the path may be a link. mountinfo writes a space as \040.

is_mounted() {
  at=$(printf '%s' "$1" | sed 's/ /\\040/g')
  while read -r _ _ _ _ mounted _; do [ "$mounted" != "$at" ] || return 0; done < /proc/self/mountinfo
  return 1
}
