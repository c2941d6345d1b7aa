# shellcheck shell=sh
# `copy_attributes FROM TO` gives the existing file TO the mode, owner, ACL, SELinux label and other extended attributes of
# FROM, or fails with the reason. Scripts call it before they rename a new file over an old one. No other user may have
# access to the directory of TO.
. ./safe-paths.sh

copy_attributes() {
  copy_status=0
  # `all` ignores an extended attribute that cannot be set, unless `xattr` is named too.
  cp -P --attributes-only --preserve=all,xattr "$1" "$2" || copy_status=1

  # A caller may tolerate a failure and use TO anyway, so the next two steps run even if cp has failed.
  # If FROM has become a link, cp has turned TO into a link too.
  if [ -L "$2" ]; then refuse_path "$1 was replaced by a link while it was being copied"; fi
  # cp has also copied the old timestamps. Programs notice by the timestamps that their configuration has changed.
  touch "$2" || return 1
  if [ "$copy_status" != 0 ]; then return 1; fi

  verify_copied_attributes "$1" "$2"
}

# verify_copied_attributes FROM TO
verify_copied_attributes() {
  read_attributes "$1"
  original_attributes=$attributes
  read_attributes "$2"
  copied_attributes=$attributes
  if [ "$original_attributes" != "$copied_attributes" ]; then
    echo "the copy has $copied_attributes instead of $original_attributes" >&2
    return 1
  fi
  if shows_acl "$copied_attributes" && is_uutils_cp; then check_uutils_acl "$1" "$2" || return 1; fi
}

# read_attributes FILE
# Sets $attributes to the mode, the owner and the SELinux label, such as `-rw-r-----+ 0:992 system_u:object_r:etc_t:s0`.
read_attributes() {
  attributes=$(ls -ld "$1") || :
  # stat fails on a host without SELinux, after it has printed the rest.
  attributes="${attributes%% *} $(stat -c '%u:%g %C' "$1" 2>/dev/null)" || :
}

# shows_acl ATTRIBUTES
# ls appends `+` to the mode of a file that has an ACL.
shows_acl() {
  case $1 in *+*) return 0 ;; *) return 1 ;; esac
}

is_uutils_cp() {
  cp --version | grep -q uutils
}

# check_uutils_acl FROM TO
# Detects a flaw of uutils, the Rust coreutils. If the directory has a default ACL, TO has inherited that ACL when it was
# created. If FROM has no ACL, cp should remove the inherited one, but the cp of uutils does not, so TO would grant more than FROM.
#
# Comparing the attributes can miss this, because the ls of uutils prints `+` for any extended attribute, and not only for an
# ACL. So the two conditions are tested with a probe, which is a new, empty file beside TO.
check_uutils_acl() (
  original=$1 probe=$2.probe
  trap 'rm -f "$probe"' EXIT
  true >"$probe"
  if directory_has_default_acl "$probe" && ! has_own_acl "$original" "$probe"; then
    echo "the copy keeps the default ACL of its directory" >&2
    exit 1
  fi
)

# directory_has_default_acl PROBE
# The probe is new, so any ACL that it has comes from its directory.
directory_has_default_acl() {
  read_attributes "$1"
  shows_acl "$attributes"
}

# has_own_acl FILE PROBE
# An ACL is stored as an extended attribute, and setting one also rewrites the mode. So the probe gets the mode 0200
# (write-only), which no real file has, and then the extended attributes of FILE. If its mode changes, they include an ACL.
has_own_acl() {
  chmod 0200 "$2" || return 1
  cp -P --attributes-only --preserve=xattr "$1" "$2" || return 1
  [ "$(stat -c %a "$2")" != 200 ]
}
