#!/bin/sh
# Overwrites a file with `saved_content`, and then removes that copy. The file is not emptied first, because its program
# may read it at any moment.
. ../../host/safe-paths.sh
: "${path?}" "${saved_content?}"

set -e
enter_parent "$path"
dd if="$saved_content" of="./$file_name" bs=256K oflag=nofollow conv=notrunc,nocreat status=none
dd if=/dev/null of="./$file_name" bs=1 seek="$(wc -c < "$saved_content")" oflag=nofollow conv=nocreat,fsync status=none
remove_path "$saved_content"
