# shellcheck shell=sh
# `enter_turn FILE OWNER` takes a shared lock on descriptor 9, and exits with 75 if a later run has taken the host lock.
# See `host-lock.ts`.

enter_turn() {
  exec 9>>"$1"
  flock -s 9 || exit 1
  read -r current_owner < "$1" || :
  [ "$current_owner" = "$2" ] || { echo "another run has started on this host: $current_owner" >&2; exit 75; }
}
