#!/bin/sh
# Gives the staging folder to the server's user. On a second attempt that user owns it already, and root must not walk it.
. ../../../../host/safe-paths.sh
: "${folder?}" "${user?}"
enter_dir "$folder"
[ "$(stat -c %u .)" != 0 ] || chown -hR "$user:" .
