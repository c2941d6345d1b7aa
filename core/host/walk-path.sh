# shellcheck shell=sh
# Walks along a path for safe-paths.sh, by changing into one directory after another, so that another user's links cannot
# mislead root. Two rules apply:
#
# 1. A link is trusted only if it belongs to root, to the login, or to the owner of its target, as with systemd's
#    `CHASE_SAFE`. A user therefore cannot lead us to anything that is not theirs. The owner of the target is known only once
#    the walk has arrived there, so a link is first followed and then checked.
# 2. A directory could be swapped for a link between the test and the `cd`. So after each `cd -P`, $PWD, which then comes
#    from getcwd(3), must be the expected path.
#
# A link's target may lead through further links, so `walk_dirs` and `follow_directory_link` call each other. sh has no local
# variables, so the functions on that route keep their values in their positional parameters.
. ./flush.sh

# The script's exit code if it refuses a link. safe-paths.ts turns it into an error for the operator.
UNSAFE_LINK_EXIT_CODE=23

# begin_walk refuse|allow-one-owner
# Resets the state that the functions share during one walk. The argument says what to do about untrusted links.
begin_walk() {
  untrusted_link_policy=$1
  # With `allow-one-owner`, these two describe the last untrusted link that was followed.
  untrusted_link_uid='' untrusted_link_description=''
  links_read=0
}

# walk_dirs PATH [create]
# Enters the components of a path one at a time.
walk_dirs() {
  case $1 in /*) cd / || exit 1 ;; esac
  # $1 is the part of the path that remains, such as `var/lib/`, then `lib/`, and at last nothing.
  set -- "$1/" "${2-}"
  while [ -n "$1" ]; do
    enter_path_component "${1%%/*}" "$2"
    set -- "${1#*/}" "$2"
  done
}

# walk_to_file PATH
# Enters the directory of a file, and sets $file_name. As long as that file is a link, continues with the link's target.
walk_to_file() {
  enter_directory_of "$1"
  while [ -L "./$file_name" ]; do
    read_link "$file_name"
    follow_file_link "${PWD%/}/$file_name" "$link_uid" "$link_target"
  done
}

# enter_directory_of PATH
# Enters all components but the last, and sets $file_name to the last.
enter_directory_of() {
  case $1 in */*) walk_dirs "${1%/*}/" ;; esac
  file_name=${1##*/}
}

# enter_path_component NAME [create]
enter_path_component() {
  case $1 in
    "" | .) return 0 ;;
    ..) cd -P .. || exit 1; return 0 ;;
  esac
  if [ -L "./$1" ]; then
    read_link "$1"
    follow_directory_link "${PWD%/}/$1" "$link_uid" "$link_target"
  else
    if [ -n "$2" ] && [ ! -e "./$1" ]; then create_child "$1"; fi
    enter_child "$1"
  fi
}

# follow_directory_link LINK_PATH LINK_UID TARGET
follow_directory_link() {
  walk_dirs "$3"
  check_link "$1" "$2"
}

# follow_file_link LINK_PATH LINK_UID TARGET
follow_file_link() {
  enter_directory_of "$3"
  check_link "$1" "$2" "$file_name"
}

# create_child NAME
create_child() {
  # Another process may create the directory at the same time.
  mkdir "./$1" || [ -d "./$1" ] || exit 1
  flush_paths . || exit 1
}

# enter_child NAME
# Enters a subdirectory that was not a link a moment ago, and verifies that it has not become one (rule 2).
enter_child() {
  expected_pwd=${PWD%/}/$1
  if ! cd -P "./$1" 2>/dev/null; then
    # ls prints the reason, in English.
    env LC_ALL=C ls -d -- "$expected_pwd/." >/dev/null
    exit 1
  fi
  # bash computes PWD before it changes the directory, so its PWD would not show a swap in between. Entering
  # /proc/self/cwd stays in the same directory, and makes bash take the path from the kernel.
  if [ -n "${BASH_VERSION-}" ]; then cd -P /proc/self/cwd || exit 1; fi
  if [ "$PWD" != "$expected_pwd" ]; then refuse_path "$expected_pwd was replaced while it was being entered"; fi
}

# read_link NAME
# Sets $link_target and $link_uid. Both must come from the same link, so its inode and change time must stay the same meanwhile.
read_link() {
  links_read=$((links_read + 1))
  # The kernel has the same limit.
  if [ "$links_read" -gt 40 ]; then refuse_path "${PWD%/}/$1: too many levels of symbolic links"; fi
  link_stat=$(stat -c '%u %i %z' "./$1") || exit 1
  link_target=$(readlink "./$1") || exit 1
  if [ "$link_stat" != "$(stat -c '%u %i %z' "./$1")" ]; then
    refuse_path "${PWD%/}/$1 was replaced while it was being read"
  fi
  link_uid=${link_stat%% *}
}

# check_link LINK_PATH LINK_UID [TARGET_NAME]
# Applies rule 1 to a link that has led to the current directory, or to the file TARGET_NAME in it.
check_link() {
  followed_link=$1 followed_link_uid=$2 reached_name=${3-}
  if [ "$followed_link_uid" = 0 ] || [ "$followed_link_uid" = "$(id -u)" ]; then return 0; fi
  if [ "$followed_link_uid" = "$(print_owner_uid "./$reached_name")" ]; then return 0; fi

  reached_path=${PWD%/}${reached_name:+/$reached_name}
  untrusted_link_description="$followed_link is a link of uid $followed_link_uid to $reached_path, which that user does not own"
  if ! allows_untrusted_link "$followed_link_uid"; then
    refuse_path "$untrusted_link_description" "$UNSAFE_LINK_EXIT_CODE"
  fi
  untrusted_link_uid=$followed_link_uid
}

# print_owner_uid PATH
# For a file that does not exist, the owner of the current directory counts.
print_owner_uid() {
  stat -c %u "$1" 2>/dev/null || stat -c %u .
}

# allows_untrusted_link LINK_UID
allows_untrusted_link() {
  if [ "$untrusted_link_policy" = refuse ]; then return 1; fi
  [ -z "$untrusted_link_uid" ] || [ "$untrusted_link_uid" = "$1" ]
}

# refuse_path MESSAGE [EXIT_CODE]
refuse_path() {
  printf '%s\n' "$1" >&2
  exit "${2:-1}"
}
