# shellcheck shell=sh
# Shell functions with which root works below directories that another user controls. That user can replace any name there
# with a link at any moment, and so lead root to a file such as /etc/shadow. A script therefore enters the directory with one
# of these functions, which check every link on the way (walk-path.sh), and afterwards uses only plain names.
#
# Each function exits the script if it fails, so call it in a subshell to tolerate that. A link that is not trusted causes
# the exit code $UNSAFE_LINK_EXIT_CODE. Entering a path without links starts no program, so it is cheap enough for the write
# pause. Creating a directory and removing a path are flushed to disk.
. ./flush.sh
. ./walk-path.sh

# enter_dir PATH [create]
# Changes to a directory. With `create`, the missing directories on the way are created.
enter_dir() {
  begin_walk refuse
  walk_dirs "$1" "${2-}"
}

# enter_parent PATH
# Changes to the directory that holds a file, and sets $file_name to the file's name there. If the file is a link, its target
# counts as the file. The file need not exist.
enter_parent() {
  begin_walk refuse
  walk_to_file "$1"
  check_hard_link "$file_name"
}

# enter_parent_allowing_one_owner PATH
# Like `enter_parent`, but also follows untrusted links, provided that they all belong to one user. Sets $untrusted_link_uid
# to that user, or to nothing if every link was trusted, and $untrusted_link_description to the reason for the distrust.
# If there is such a user, the caller may open the file only with that user's rights.
enter_parent_allowing_one_owner() {
  begin_walk allow-one-owner
  walk_to_file "$1"
  check_hard_link "$file_name"
}

# enter_scratch NAME
# Creates and enters a subdirectory that no other user can access. Build a file there, and then move it to `../`.
enter_scratch() {
  mkdir -m 0700 "./$1" || exit 1
  enter_child "$1"
  if is_private_here || make_private_here; then return 0; fi
  refuse_path "$PWD is not private, although it was just created"
}

# open_file PATH
# Makes a file standard input, and sets $file_size.
#
# A shell cannot open a file with O_NOFOLLOW, and the file may be replaced with a link just before it is opened. So
# afterwards the open file must have the same inode as the directory's entry.
open_file() {
  opened_path=$1
  enter_parent "$opened_path"
  exec <"${PWD%/}/$file_name"

  # stat prints `DEVICE:INODE SIZE` twice: for standard input (`-`), and for the directory's entry.
  file_stats=$(stat -c '%d:%i %s' - "./$file_name") || exit 1
  # shellcheck disable=SC2086 # splits the output into its four words
  set -- $file_stats
  # shellcheck disable=SC2034 # the caller reads $file_size
  opened_inode=$1 file_size=$2 entry_inode=$3
  if [ "$opened_inode" != "$entry_inode" ]; then refuse_path "$opened_path was replaced while it was being opened"; fi
}

# remove_path PATH
# Works like `rm -rf`. It runs in a subshell, so the caller keeps its working directory.
remove_path() (
  if [ ! -e "$1" ] && [ ! -L "$1" ]; then exit 0; fi
  enter_dir "${1%/*}/"
  rm -rf "./${1##*/}" && flush_paths .
)

# The remaining functions are helpers. `[ -O PATH ]` tests that the user who runs this script owns PATH.

# check_hard_link NAME
# Refuses a hard link that another user may have made to one of our files. That is possible only if
# fs.protected_hardlinks is 0, which distributions do not normally allow.
# shellcheck disable=SC3067 # dash, bash and BusyBox have test -O
check_hard_link() {
  # Only our own file in another user's directory is suspect.
  if [ ! -O "./$1" ] || [ -O . ]; then return 0; fi
  { read -r protects_hard_links </proc/sys/fs/protected_hardlinks; } 2>/dev/null || :
  if [ "${protects_hard_links-}" = 0 ] && [ -n "$(find "./$1" -maxdepth 0 -type f -links +1)" ]; then
    refuse_path "${PWD%/}/$1 is a hard link in another user's directory, and fs.protected_hardlinks is 0" "$UNSAFE_LINK_EXIT_CODE"
  fi
}

# Succeeds if the current directory is ours and has the mode 700, or a mode such as 2700 with an inherited setgid bit.
# shellcheck disable=SC3067 # dash, bash and BusyBox have test -O
is_private_here() {
  case $(stat -c %a .) in
    *700) [ -O . ] ;;
    *) return 1 ;;
  esac
}

# Corrects the mode of a new directory, because the mkdir of uutils (the Rust coreutils) adds the rights of a default ACL.
# Until the chmod, another user may put something here, so the directory must be empty both before and after it.
# shellcheck disable=SC3067 # dash, bash and BusyBox have test -O
make_private_here() {
  [ -O . ] && is_empty_here && chmod 0700 . && is_empty_here
}

is_empty_here() {
  [ -n "$(find . -maxdepth 0 -empty)" ]
}
