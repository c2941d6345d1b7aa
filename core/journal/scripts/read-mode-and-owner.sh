#!/bin/sh
# Prints `MODE UID:GID` of a file. `stat -L` could be led to a setuid program, whose mode and owner the new content
# would then get.
. ../../host/safe-paths.sh
: "${path?}"

enter_parent "$path"
stat -c '%a %u:%g' "./$file_name"
