#!/bin/sh
# Takes the host lock for a run (../host-lock.ts), in two steps:
# 1. Unless $is_claimed, it claims the host by writing the fencing token and the owner into $file, which shuts earlier runs out.
#    If a later run has claimed the host, it prints that owner and exits with 76.
# 2. It waits for the commands of earlier runs, which hold shared locks on $file. If some still run after $timeout_seconds, it
#    prints `PID ARGS` for each and exits with 75.
. ../../flush.sh
. ./read-token.sh
: "${file?}" "${token?}" "${owner?}" "${timeout_seconds?}" "${is_claimed?}"

claim_host() {
  # Concurrent claims take turns through a lock on the directory. A lock on $file would also make them wait for slow
  # commands.
  exec 8<"${file%/*}"
  flock 8 || exit 1
  read_token "$file"
  if [ "$current_token $current_owner" != "$token $owner" ]; then
    if ! [ "$token" -gt "$current_token" ]; then
      echo "$current_owner"
      exit 76
    fi
    # The padded line overwrites the old one in place, which also works on a full disk.
    printf '%-255s\n' "$token $owner" 1<> "$file" || exit 1
  fi
  end_appenders || exit 1
  exec 8<&-
  flush_paths "$file" || exit 1
}

# Kills the processes of append.sh. They check the host lock only when they start, so those of earlier runs would go on
# writing after this claim. Each holds a shared lock on `.appenders`, so an exclusive lock on that file shows that all
# are gone. The loop repeats, because such a process may start a child meanwhile.
end_appenders() {
  if [ ! -e "$file.appenders" ]; then return 0; fi
  attempts_left=50
  while [ "$attempts_left" -gt 0 ]; do
    attempts_left=$((attempts_left - 1))
    if flock -n 0 <"$file.appenders"; then return 0; fi
    # The kernel names an open file by its real path.
    for pid in $(list_holders "$(readlink -m "$file.appenders")"); do kill -s KILL "$pid" 2>/dev/null; done
    if flock -w 0.2 "$file.appenders" true; then return 0; fi
  done
  echo "an earlier run's write to the journal does not end; check whether the disk hangs" >&2
  return 1
}

print_running_commands() {
  for holder_pid in $(list_holders "$file"); do
    if [ "$holder_pid" = $$ ]; then continue; fi
    # The holder is usually the shell that wraps a script (frame.sh), so its child is shown. The Python program that
    # stays on the host holds the lock itself, so a holder without a child is shown instead.
    { ps -o pid=,args= --ppid "$holder_pid"; ps -o pid=,args= -p "$holder_pid"; } | head -n 1 | cut -c 1-160
  done
}

# list_holders PATH
# Prints the pids of the processes that have the file open.
list_holders() {
  find /proc/[0-9]*/fd -lname "$1" 2>/dev/null | cut -d / -f 3 | sort -u
}

[ -d "${file%/*}" ] || mkdir -p -m 0700 "${file%/*}" || exit 1
# Anyone who can open the file can hold the lock.
umask 077
exec 9>>"$file" || exit 1

if [ -z "$is_claimed" ]; then claim_host; fi
if ! flock -w "$timeout_seconds" 9; then
  print_running_commands
  exit 75
fi
