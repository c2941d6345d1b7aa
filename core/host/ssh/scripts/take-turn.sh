#!/bin/sh
# Claims the host by writing `TOKEN OWNER` into the file, which shuts earlier runs out, and then waits for their commands to
# end. Exits with 76 and prints the owner if a later run has claimed the host. If commands are still running after the
# timeout, prints `PID ARGS` for each and exits with 75.
#
# The line overwrites the old one in place, which also works on a full disk. It is synced to survive a power failure.
. ../../flush.sh
. ./read-token.sh
: "${file?}" "${token?}" "${owner?}" "${timeout_seconds?}"

mkdir -p -m 0700 "${file%/*}" || exit 1
# Anyone who can open the file can hold the lock. Earlier releases have left it readable.
umask 077
exec 9>>"$file" || exit 1
chmod 0600 "$file"

# The directory's lock orders claims and appends, which therefore never wait for a slow command.
exec 8<"${file%/*}"
flock -w 15 8 || { echo "a write to the journal has not ended within 15 s; check whether the disk hangs" >&2; exit 1; }
read_token "$file"
if [ "$current_token $current_owner" != "$token $owner" ]; then
  [ "$token" -gt "$current_token" ] || { echo "$current_owner"; exit 76; }
  printf '%-255s\n' "$token $owner" 1<> "$file" || exit 1
fi
exec 8<&-
flush_paths "$file" || exit 1

if ! flock -w "$timeout_seconds" 9; then
  for shell in $(find /proc/[0-9]*/fd -lname "$file" 2>/dev/null | cut -d / -f 3 | sort -u); do
    [ "$shell" = $$ ] || ps -o pid=,args= --ppid "$shell" | head -n 1 | cut -c 1-160
  done
  exit 75
fi
