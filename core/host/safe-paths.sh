# shellcheck shell=sh
# Shell functions. Each exits the script if it fails, so call it in a subshell to tolerate that.
#
# - `enter_dir PATH [create]` changes to a directory, optionally creating what is missing.
# - `enter_parent PATH` changes to the directory that holds a file, and sets `file_name`. If the file is a link, both
#   describe its target. The file need not exist.
# - `enter_scratch NAME` creates and enters a subdirectory that no other user can access. Build a file there, and then
#   move it to `../`.
# - `open_file PATH` makes a file standard input, and sets `file_size`.
# - `remove_path PATH` is `rm -rf`. It keeps the working directory.
#
# A link is followed only if it belongs to root, to the login, or to the owner of its target, like systemd's `CHASE_SAFE`.
# `cd -P` sets `PWD` from getcwd(3), which exposes a directory that was swapped for a link after it was tested. Walking a
# path without links starts no program, so it is cheap enough for the write pause.
# Directories are created, and paths removed, durably.
. ./flush.sh

refuse_path() { printf '%s\n' "$1" >&2; exit "${2:-1}"; }
# distrust_link DESCRIPTION UID
distrust_link() { refuse_path "$1" 23; }
enter_child() {
  set -- "${PWD%/}/$1" "$1"
  cd -P "./$2" 2>/dev/null || { env LC_ALL=C ls -d -- "$1/." >/dev/null; exit 1; }
  # bash computes PWD before it changes the directory, so it has to ask the kernel afterwards.
  [ -z "${BASH_VERSION-}" ] || cd -P /proc/self/cwd || exit 1
  [ "$PWD" = "$1" ] || refuse_path "$1 was replaced while it was being entered"
}
read_link() {
  links_read=$((links_read + 1))
  [ "$links_read" -le 40 ] || refuse_path "${PWD%/}/$1: too many levels of symbolic links"
  link_stat=$(stat -c '%u %i %z' "./$1") && link_target=$(readlink "./$1") || exit 1
  [ "$link_stat" = "$(stat -c '%u %i %z' "./$1")" ] || refuse_path "${PWD%/}/$1 was replaced while it was being read"
}
check_link() {
  [ "$2" = 0 ] || [ "$2" = "$(id -u)" ] || [ "$2" = "$(stat -c %u "./$3" 2>/dev/null || stat -c %u .)" ] ||
    distrust_link "$1 is a link of uid $2 to ${PWD%/}${3:+/$3}, which that user does not own" "$2"
}
# Distributions set fs.protected_hardlinks, without which any user can give root's file a name in their own directory.
# shellcheck disable=SC3067 # dash, bash and BusyBox have test -O
check_hard_link() {
  [ -O "./$1" ] && [ ! -O . ] || return 0
  { read -r protects_hard_links </proc/sys/fs/protected_hardlinks; } 2>/dev/null || :
  [ "${protects_hard_links-}" != 0 ] || [ -z "$(find "./$1" -maxdepth 0 -type f -links +1)" ] ||
    refuse_path "${PWD%/}/$1 is a hard link in another user's directory, and fs.protected_hardlinks is 0" 23
}
walk_dirs() {
  case $1 in /*) cd / || exit 1 ;; esac
  set -- "$1/" "${2-}"
  while [ -n "$1" ]; do
    set -- "${1#*/}" "$2" "${1%%/*}"
    case $3 in "" | .) continue ;; ..) cd -P .. || exit 1; continue ;; esac
    if [ -L "./$3" ]; then
      read_link "$3"
      set -- "$1" "$2" "${PWD%/}/$3" "${link_stat%% *}"
      walk_dirs "$link_target"
      check_link "$3" "$4" ""
    else
      [ -z "$2" ] || [ -e "./$3" ] || { { mkdir "./$3" || [ -d "./$3" ]; } && flush_paths .; } || exit 1
      enter_child "$3"
    fi
  done
}
walk_to_file() {
  case $1 in */*) walk_dirs "${1%/*}/" ;; esac
  file_name=${1##*/}
  [ $# = 1 ] || check_link "$2" "$3" "$file_name"
  [ -L "./$file_name" ] || return 0
  read_link "$file_name"
  walk_to_file "$link_target" "${PWD%/}/$file_name" "${link_stat%% *}"
}
enter_dir() { links_read=0; walk_dirs "$1" "${2-}"; }
enter_parent() { links_read=0; walk_to_file "$1"; check_hard_link "$file_name"; }
# A shell cannot open with O_NOFOLLOW, so the open file is compared with the directory's entry.
open_file() {
  enter_parent "$1"
  exec <"${PWD%/}/$file_name"
  file_stats=$(stat -c '%d:%i %s' - "./$file_name") || exit 1
  # shellcheck disable=SC2086 # four numbers
  set -- "$1" $file_stats
  [ "$2" = "$4" ] || refuse_path "$1 was replaced while it was being opened"
  # shellcheck disable=SC2034 # the caller reads it
  file_size=$3
}
is_empty_here() { [ -n "$(find . -maxdepth 0 -empty)" ]; }
# shellcheck disable=SC3067 # dash, bash and BusyBox have test -O
enter_scratch() {
  mkdir -m 0700 "./$1" || exit 1
  enter_child "$1"
  case $(stat -c %a .) in *700) [ ! -O . ] || return 0 ;; esac
  # The mkdir of uutils adds the rights of a default ACL, so another user may have put something here before the chmod.
  if [ -O . ] && is_empty_here && chmod 0700 . && is_empty_here; then return 0; fi
  refuse_path "$PWD is not private, although it was just created"
}
remove_path() (
  [ -e "$1" ] || [ -L "$1" ] || exit 0
  enter_dir "${1%/*}/"
  rm -rf "./${1##*/}" && flush_paths .
)
