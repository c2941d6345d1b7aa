# shellcheck shell=sh disable=SC2154 # `read_link` sets $link_target and $link_uid
# Walks along a path for safe-paths.sh, by changing into one directory after another, so that another user's links cannot
# mislead root. Call `begin_walk` first, and then `walk_dirs` or `walk_to_file`. A refusal exits the script.
#
# Whether a link is trusted depends on who owns its target (link-trust.sh), so a link is first followed and then checked. If
# /data/zk is a link to /mnt/zk, then `walk_dirs /data/zk/log` does this:
#
#   data   is a directory: enter it
#   zk     is a link: read it, call `walk_dirs /mnt/zk`, and check the link's owner against the directory that this has led to
#   log    is a directory: enter it
#
# So three functions call each other in a circle: `walk_dirs`, `enter_path_component` and `follow_directory_link`. sh has no local
# variables, so a value that must survive such a call is kept in the function's positional parameters, with `set --`.
. ./flush.sh
. ./link-trust.sh

# --- Walking to a directory

# walk_dirs PATH [create]
# Enters the components of a path one at a time. With `create`, missing directories are created.
walk_dirs() {
  case $1 in /*) cd / || exit 1 ;; esac
  # From here on, $1 is the part of the path that remains, such as `var/lib/`, then `lib/`, and at last nothing.
  set -- "$1/" "${2-}"
  while [ -n "$1" ]; do
    first_component=${1%%/*}
    set -- "${1#*/}" "$2"
    enter_path_component "$first_component" "$2"
  done
}

# enter_path_component NAME [create]
enter_path_component() {
  component_name=$1 may_create=$2
  case $component_name in
    "" | .) return 0 ;;
    ..) cd -P .. || exit 1; return 0 ;;
  esac
  if [ -L "./$component_name" ]; then
    follow_directory_link "$component_name"
  else
    if [ -n "$may_create" ] && [ ! -e "./$component_name" ]; then create_child "$component_name"; fi
    enter_child "$component_name"
  fi
}

# follow_directory_link NAME
follow_directory_link() {
  read_link "$1"
  # The link's path and owner are saved as $1 and $2, because the walk changes the directory, and may read further links.
  set -- "${PWD%/}/$1" "$link_uid"
  walk_dirs "$link_target"
  check_link "$1" "$2"
}

# create_child NAME
create_child() {
  # Another process may create the directory at the same time.
  mkdir "./$1" || [ -d "./$1" ] || exit 1
  flush_paths . || exit 1
}

# enter_child NAME
# Enters a subdirectory that was not a link a moment ago. Another user could swap it for a link just before the `cd`. So afterwards
# $PWD, which `cd -P` takes from getcwd(3), must be the expected path.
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

# --- Walking to a file

# walk_to_file PATH
# Enters the directory of a file, and sets $file_name. If that file is a link, both end up at the link's final target.
walk_to_file() {
  enter_directory_of "$1"
  while [ -L "./$file_name" ]; do follow_file_link "$file_name"; done
}

# enter_directory_of PATH
# Enters all components but the last, and sets $file_name to the last.
enter_directory_of() {
  case $1 in */*) walk_dirs "${1%/*}/" ;; esac
  file_name=${1##*/}
}

# follow_file_link NAME
# Enters the directory of the link's target, and sets $file_name to the target's name.
follow_file_link() {
  read_link "$1"
  # The link's path and owner are saved as $1 and $2, as in `follow_directory_link`.
  set -- "${PWD%/}/$1" "$link_uid"
  enter_directory_of "$link_target"
  check_link "$1" "$2" "$file_name"
}
