#!/bin/sh
# Prints the last owner of the migration lock, `held=yes` if it still has the lock, and `yields=yes` if it gives way to
# other runs. Prints nothing if the lock was never taken. See hold-lock.sh.
: "${directory?}"

[ -e "$directory/lock.owner" ] || exit 0
exec 9< "$directory/lock"
if [ -e "$directory/lock.yields" ]; then
  echo yields=yes
  flock -s -n 9 || echo held=yes
else
  # The process of a run that was just killed takes a moment to end.
  flock -s -w 1 9 || echo held=yes
fi
exec 9<&-
sed -n '1s/^/owner=/p' "$directory/lock.owner"
