# shellcheck shell=sh
# `copy_attributes FROM TO` gives the existing file TO the mode, owner, ACL, SELinux label and other extended attributes of
# FROM, or fails with the reason. No other user may have access to the directory of TO.
. ./safe-paths.sh

# The first field has the mode, and ends with `+` if the file has an ACL.
# shellcheck disable=SC2012 # the name is not parsed
print_attributes() { echo "$(ls -ld "$1" | cut -d ' ' -f 1) $(stat -c '%u:%g %C' "$1" 2>/dev/null)"; }

copy_attributes() {
  # `all` ignores an extended attribute that cannot be set, unless `xattr` is named too.
  cp -P --attributes-only --preserve=all,xattr "$1" "$2" && copy_status=0 || copy_status=1
  [ ! -L "$2" ] || refuse_path "$1 was replaced by a link while it was being copied"
  # `all` includes the timestamps, by which programs notice that their configuration has changed.
  touch "$2" && [ "$copy_status" = 0 ] || return 1
  set -- "$(print_attributes "$1")" "$(print_attributes "$2")"
  [ "$1" = "$2" ] || { echo "the copy has $2 instead of $1" >&2; return 1; }
}
