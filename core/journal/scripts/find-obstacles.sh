#!/bin/sh
# Prints `KIND=DETAIL` for each obstacle to replacing a file. `replaceable.ts` lists the kinds.
#
# Opening the file without truncating it changes nothing, and gives the kernel's reason if it cannot be written.
# `env test` asks the kernel, whereas the built-in `test` of some shells assumes that root may do everything.
. ../../host/copy-attributes.sh
. ../../host/safe-paths.sh
. ./mounts.sh
: "${path?}"

export LC_ALL=C
path=$(readlink -f -- "$path")
[ -f "$path" ] || exit 0
folder=$(dirname "$path")
print_immutable_flags() {
  flags=$(lsattr -d "$1" 2>/dev/null | cut -d ' ' -f 1 | tr -cd ia)
  [ -n "$flags" ] && echo "attributes=$flags"
}
! print_immutable_flags "$path" || exit 0
refused=$(dd if=/dev/null of="$path" oflag=nofollow conv=notrunc,nocreat status=none 2>&1) || { echo "file=${refused##*: }"; exit 0; }
! is_mounted "$path" || exit 0
! print_immutable_flags "$folder" || exit 0
env test -w "$folder" || { echo "folder=$folder"; exit 0; }
[ "$(id -u)" = 0 ] || [ "$(id -u)" = "$(stat -c %u -- "$path")" ] || { echo "owner=$(stat -c %U -- "$path")"; exit 0; }
free=$(df -Pk -- "$folder" | awk 'NR == 2 { print $4 }')
[ "$free" -gt "$(( $(stat -c %s -- "$path") / 512 + 64 ))" ] || { echo "space=$free"; exit 0; }

# The trial runs beside the file, because the result depends on the file system and on the directory's default ACL.
try_copying_attributes() (
  enter_parent "$path"
  scratch=.$file_name.pulumi-zookeeper-$$
  enter_scratch "$scratch"
  trap 'rm -f empty; cd -P .. && rmdir "./$scratch"' EXIT
  true >empty && copy_attributes "../$file_name" empty
)
failure=$(try_copying_attributes 2>&1) || echo "uncopied=$(echo "$failure" | head -n 1)"
