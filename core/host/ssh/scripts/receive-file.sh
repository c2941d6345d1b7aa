#!/bin/sh
# Replaces a file atomically with standard input, whose last 64 bytes are the SHA-256 of the rest. Prints the checksum
# of what is on disk, and exits with 22 if the two differ. `turn_file` is empty if the host lock is not needed. See
# `write.ts`.
. ../../copy-attributes.sh
. ../../flush.sh
. ./enter-turn.sh
. ../../safe-paths.sh
: "${path?}" "${suffix?}" "${mode?}" "${owner?}" "${turn_file?}" "${turn_owner?}"

set -eu
umask 077
enter_parent "$path"
if [ -d "./$file_name" ]; then echo "$path is a directory" >&2; exit 21; fi
scratch=.$file_name$suffix
trap '' PIPE
trap 'exit 1' HUP INT TERM
enter_scratch "$scratch"
trap 'rm -f content; cd -P .. && rmdir "./$scratch"' EXIT
cat > content
sent=$(tail -c 64 content)
truncate -s -64 content
if [ ! -f "../$file_name" ]; then
  mode=${mode:-0644}
elif [ -z "$mode" ]; then
  copy_attributes "../$file_name" content
else
  # The caller decides who may read the file, whoever has owned the old one.
  owner=${owner:-$(stat -c %u content)}
  case $owner in *:*) ;; *) owner=$owner:$(stat -c %g content) ;; esac
  copy_attributes "../$file_name" content || :
fi
if [ -n "$owner" ]; then chown -- "$owner" content; fi
if [ -n "$mode" ]; then chmod -- "$mode" content; fi
flush_paths content
dd if=content iflag=nocache count=0 2>/dev/null || :
sum=$(sha256sum < content)
sum=${sum%% *}
printf '%s\n' "$sum"
[ "$sent" = "$sum" ] || exit 22
[ -z "$turn_file" ] || enter_turn "$turn_file" "$turn_owner"
move_durably content "../$file_name"
