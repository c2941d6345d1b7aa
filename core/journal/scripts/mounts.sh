# shellcheck shell=sh
# `is_mounted PATH` succeeds if the path is a mount point. No part of the path may be a link.

is_mounted() {
  # mountinfo has the mount point in its fifth field, and writes a space as \040.
  escaped_path=$1
  case $1 in *' '*) escaped_path=$(printf '%s' "$1" | sed 's/ /\\040/g') ;; esac
  while read -r _ _ _ _ mount_point _; do
    if [ "$mount_point" = "$escaped_path" ]; then return 0; fi
  done < /proc/self/mountinfo
  return 1
}
