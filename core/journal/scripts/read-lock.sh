#!/bin/sh
# Reports who has the migration lock in $directory, which hold-lock.sh takes. Prints `owner=` and `rank=` of its last owner,
# and `held=yes` if that owner still has it. Prints nothing if the lock was never taken.
: "${directory?}"

if [ ! -e "$directory/lock.owner" ]; then exit 0; fi
# hold-lock.sh explains `lock.yields`.
rank=''
if [ -e "$directory/lock.yields" ]; then rank=standby; else { IFS= read -r rank <"$directory/lock.rank"; } 2>/dev/null; fi
# The lock is held if a shared flock on its file fails.
exec 9< "$directory/lock"
case $rank in
  standby | recovery) flock -s -n 9 || echo held=yes ;;
  # The process of a command that was just killed takes a moment to end.
  *) flock -s -w 1 9 || echo held=yes ;;
esac
exec 9<&-
echo "rank=$rank"
exec <"$directory/lock.owner"
if IFS= read -r owner || [ -n "$owner" ]; then printf 'owner=%s\n' "$owner"; fi
