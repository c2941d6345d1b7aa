#!/bin/sh
# Prints as `bytes` the length of a transaction log without its padding.
. ../../host/padding.sh
. ../../host/safe-paths.sh
: "${path?}"

set -eu
open_file "$path"
length=$(measure_without_padding 0 "$file_size")
echo "bytes=$length"
