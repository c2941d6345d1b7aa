#!/bin/sh
# Waits for the commands of earlier runs to end, and writes the new owner into the file. If commands are still running
# after the timeout, prints `PID ARGS` for each and exits with 75.
#
# The name overwrites the old one in place, which also works on a full disk. It is synced to survive a power failure.
. ../../flush.sh
: "${file?}" "${owner?}" "${timeout_seconds?}"

mkdir -p -m 0700 "${file%/*}" || exit 1
# Anyone who can open the file can hold the lock. Earlier releases have left it readable.
umask 077
exec 9>>"$file" || exit 1
chmod 0600 "$file"
if ! flock -w "$timeout_seconds" 9; then
  for shell in $(find /proc/[0-9]*/fd -lname "$file" 2>/dev/null | cut -d / -f 3 | sort -u); do
    [ "$shell" = $$ ] || ps -o pid=,args= --ppid "$shell" | head -n 1 | cut -c 1-160
  done
  exit 75
fi
printf '%-255s\n' "$owner" 1<> "$file" || exit 1
flush_paths "$file"
