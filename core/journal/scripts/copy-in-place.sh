#!/bin/sh
# Overwrites a file with `saved_content`, and then removes that copy.
. ../../host/overwrite-file.sh
. ../../host/safe-paths.sh
: "${path?}" "${saved_content?}"

set -e
enter_parent "$path"
overwrite_file "$saved_content" "./$file_name"
remove_path "$saved_content"
