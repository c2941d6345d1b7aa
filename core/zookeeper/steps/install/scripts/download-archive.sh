#!/bin/sh
# Downloads a URL to a file. curl and wget follow a link at their output path, so they write into a private directory.
. ../../../../host/safe-paths.sh
. ./download.sh
: "${url?}" "${destination?}"

enter_parent "$destination"
scratch=$file_name.part
rm -rf "./$scratch"
enter_scratch "$scratch"
trap 'cd -P .. && rm -rf "./$scratch"' EXIT
download "$url" archive && move_durably archive "../$file_name"
