#!/bin/sh
# Replaces a file atomically with standard input, whose last 64 bytes are the SHA-256 of the rest. Prints the checksum
# of what is on disk, and exits with 22 if the two differ. `turn_file` is empty if the host lock is not needed. See
# `write.ts`.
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
if [ -n "$owner" ]; then chown -- "$owner" content; fi
chmod -- "$mode" content
flush_paths content
dd if=content iflag=nocache count=0 2>/dev/null || :
sum=$(sha256sum < content)
sum=${sum%% *}
printf '%s\n' "$sum"
[ "$sent" = "$sum" ] || exit 22
[ -z "$turn_file" ] || enter_turn "$turn_file" "$turn_owner"
move_durably content "../$file_name"
