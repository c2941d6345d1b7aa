#!/bin/sh
# Gives the staging directory to the server's user. On a second attempt the user already owns it, and root must not
# traverse it.
. ../../../../host/safe-paths.sh
: "${folder?}" "${user?}"
enter_dir "$folder"
[ "$(stat -c %u .)" != 0 ] || chown -hR "$user:" .
