# shellcheck shell=sh
# `copy_attributes FROM TO` gives the existing file TO the mode, owner, ACL, SELinux label and other extended attributes of
# FROM, or fails with the reason. No other user may have access to the directory of TO.
. ./safe-paths.sh

# The first field has the mode, and ends with `+` if the file has an ACL.
# shellcheck disable=SC2012 # the name is not parsed
print_attributes() { echo "$(ls -ld "$1" | cut -d ' ' -f 1) $(stat -c '%u:%g %C' "$1" 2>/dev/null)"; }

# The cp of uutils leaves TO the ACL that it has inherited from its directory, unless FROM has one that replaces it. Its ls
# cannot tell, because it prints `+` for any extended attribute. Copying an ACL changes the mode of a probe.
has_inherited_acl() (
  cp --version | grep -q uutils || exit 1
  probe=$2.probe
  trap 'rm -f "$probe"' EXIT
  true >"$probe"
  case $(print_attributes "$probe") in *+*) ;; *) exit 1 ;; esac
  chmod 0200 "$probe" && cp -P --attributes-only --preserve=xattr "$1" "$probe" || exit 0
  [ "$(stat -c %a "$probe")" = 200 ]
)

copy_attributes() {
  # `all` ignores an extended attribute that cannot be set, unless `xattr` is named too.
  cp -P --attributes-only --preserve=all,xattr "$1" "$2" && copy_status=0 || copy_status=1
  [ ! -L "$2" ] || refuse_path "$1 was replaced by a link while it was being copied"
  # `all` includes the timestamps, by which programs notice that their configuration has changed.
  touch "$2" && [ "$copy_status" = 0 ] || return 1
  set -- "$1" "$2" "$(print_attributes "$1")" "$(print_attributes "$2")"
  [ "$3" = "$4" ] || { echo "the copy has $4 instead of $3" >&2; return 1; }
  case $4 in *+*) ;; *) return 0 ;; esac
  if has_inherited_acl "$1" "$2"; then echo "the copy keeps the default ACL of its directory" >&2; return 1; fi
}
