#!/bin/sh
# Downloads the URL on standard input to the file $destination. curl and wget follow a link at their output path, which
# another user may have planted. So they write into a private directory beside the destination, and the file is then moved.
. ../../../../host/safe-paths.sh
. ./download.sh
: "${destination?}"

# Change to the destination's directory. This also sets $file_name to the destination's name in that directory.
enter_parent "$destination"

# Create the private directory and change into it. It is removed on exit, and here if an interrupted attempt has left it.
scratch=$file_name.part
rm -rf "./$scratch"
enter_scratch "$scratch"
trap 'cd -P .. && rm -rf "./$scratch"' EXIT

download archive && move_durably archive "../$file_name"
