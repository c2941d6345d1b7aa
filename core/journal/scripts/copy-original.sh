#!/bin/sh
# Copies a file to `original`, with its attributes. If an in-place write was interrupted, the content comes from
# `saved_content` instead.
. ../../host/flush.sh
. ../../host/safe-paths.sh
: "${path?}" "${original?}" "${saved_content?}"

set -e
(umask 077 && enter_dir "${original%/*}" create)
enter_parent "$path"
rm -f "$original.part"
cp -P --preserve=all "./$file_name" "$original.part"
[ ! -L "$original.part" ] || refuse_path "$path was replaced by a link while it was being copied"
if [ -e "$saved_content" ]; then cat "$saved_content" > "$original.part"; fi
move_durably "$original.part" "$original"
