#!/bin/sh
# Unless `is_claimed`, claims the host by writing `TOKEN OWNER` into the file, which shuts earlier runs out. Then waits for
# their commands to end.
# Exits with 76 and prints the owner if a later run has claimed the host. If commands are still running after the
# timeout, prints `PID ARGS` for each and exits with 75.
#
# The line overwrites the old one in place, which also works on a full disk. It is synced to survive a power failure.
. ../../flush.sh
. ./read-token.sh
: "${file?}" "${token?}" "${owner?}" "${timeout_seconds?}" "${is_claimed?}"

mkdir -p -m 0700 "${file%/*}" || exit 1
# Anyone who can open the file can hold the lock.
umask 077
exec 9>>"$file" || exit 1

list_holders() { find /proc/[0-9]*/fd -lname "$1" 2>/dev/null | cut -d / -f 3 | sort -u; }

# Kills the processes of append.sh, which have checked the lock before this claim. One may start a child meanwhile.
end_appenders() {
  [ -e "$file.appenders" ] || return 0
  for _ in $(seq 50); do
    flock -n "$file.appenders" true && return
    # The kernel names an open file by its real path.
    for pid in $(list_holders "$(readlink -m "$file.appenders")"); do kill -s KILL "$pid" 2>/dev/null; done
    flock -w 0.2 "$file.appenders" true && return
  done
  echo "an earlier run's write to the journal does not end; check whether the disk hangs" >&2
  return 1
}

if [ -z "$is_claimed" ]; then
  # The directory's lock orders the claims, which therefore never wait for a slow command.
  exec 8<"${file%/*}"
  flock 8 || exit 1
  read_token "$file"
  if [ "$current_token $current_owner" != "$token $owner" ]; then
    [ "$token" -gt "$current_token" ] || { echo "$current_owner"; exit 76; }
    printf '%-255s\n' "$token $owner" 1<> "$file" || exit 1
  fi
  end_appenders || exit 1
  exec 8<&-
  flush_paths "$file" || exit 1
fi

if ! flock -w "$timeout_seconds" 9; then
  for shell in $(list_holders "$file"); do
    # A script runs as a child of the lock's holder, whereas the resident program holds the lock itself.
    [ "$shell" = $$ ] || { ps -o pid=,args= --ppid "$shell"; ps -o pid=,args= -p "$shell"; } | head -n 1 | cut -c 1-160
  done
  exit 75
fi
