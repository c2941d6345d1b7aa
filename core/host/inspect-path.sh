# shellcheck shell=sh
# Finds the ways in which an untrusted user could change a file or a directory tree, for trusted-path.sh. Each is printed as
# `risk=KIND PATH`. Call `begin_inspection` first, in a subshell, because these functions set many variables.
#
# A path has no risk if a trusted user owns the file and every directory and link on the way, and only the owner has write
# permission. That also covers ACLs, because the group's bits show their mask. A sticky directory such as /tmp passes, because
# others cannot replace a trusted user's entries in it.
. ./print-field.sh

# begin_inspection USER [SKIPPED_NAME]
# Sets the state that the other functions share. Root and USER are trusted, and `inspect_tree` leaves out SKIPPED_NAME.
begin_inspection() {
  # In a user namespace, the files of the machine's root show another uid, so whoever owns /bin/sh counts as root too.
  system_uid=$(stat -L -c %u /bin/sh) || system_uid=0
  user_uid=$(id -u -- "$1" 2>/dev/null) || user_uid=0
  skipped_name=${2-}
  # These are sets of paths in the form `(/a)(/b)`, so that nothing is inspected twice.
  inspected_entries='' inspected_trees=''
}

# inspect_path PATH
# Resolves the path as the kernel does, and inspects each entry on the way. Halfway through /usr/bin/java, $reached is `/usr`
# and $remaining is `bin/java/`. At the root directory, $reached is empty.
inspect_path() {
  case $1 in
    /*) remaining=$1/ ;;
    *) remaining=$PWD/$1/ ;;
  esac
  reached='' link_count=0
  inspect_entry /
  while [ -n "$remaining" ]; do
    name=${remaining%%/*}
    remaining=${remaining#*/}
    case $name in
      '' | .) continue ;;
      ..) reached=${reached%/*}; continue ;;
    esac

    entry=$reached/$name
    if [ -L "$entry" ]; then
      inspect_entry "$entry"
      if ! continue_at_link_target "$entry"; then
        print_field risk "unknown $entry"
        return 0
      fi
    elif [ -e "$entry" ]; then
      inspect_entry "$entry"
      reached=$entry
    else
      # In a sticky directory, anybody can create the missing entry.
      if [ -k "$reached/" ]; then print_field risk "missing $entry"; fi
      return 0
    fi
  done
}

# continue_at_link_target LINK
# Puts the link's target in front of $remaining. Fails if the link cannot be read, or, as the kernel does, after 40 links.
continue_at_link_target() {
  link_count=$((link_count + 1))
  if [ "$link_count" -gt 40 ]; then return 1; fi
  target=$(readlink "$1") || return 1
  remaining=$target/$remaining
  # An absolute target starts again at the root directory.
  case $remaining in /*) reached= ;; esac
}

# inspect_entry PATH
# Checks the owner and the mode of one file, directory or link.
inspect_entry() {
  case $inspected_entries in *"($1)"*) return 0 ;; esac
  inspected_entries="$inspected_entries($1)"
  if ! owner_and_mode=$(stat -c '%u %A' "$1" 2>/dev/null); then
    print_field risk "unknown $1"
    return 0
  fi
  owner_uid=${owner_and_mode% *}
  mode=${owner_and_mode#* }
  if ! is_trusted_uid "$owner_uid"; then print_field risk "owner $1"; fi
  if is_writable_by_others "$mode"; then print_field risk "mode $1"; fi
}

# is_trusted_uid UID
is_trusted_uid() {
  [ "$1" = 0 ] || [ "$1" = "$system_uid" ] || [ "$1" = "$user_uid" ]
}

# is_writable_by_others MODE
# MODE is in the form of `ls -l`, such as `drwxr-xr-x`.
is_writable_by_others() {
  case $1 in
    # The mode of a link, a socket or a sticky directory is no risk.
    l* | s* | d*[tT]) return 1 ;;
    # The group may write, as in `-rw-rw-r--`.
    ?????w*) return 0 ;;
    # Everybody may write, as in `-rw-r--rw-`.
    ????????w*) return 0 ;;
    *) return 1 ;;
  esac
}

# inspect_tree PATH
# Inspects the path, everything below it, and the targets of links that lead out of it.
inspect_tree() {
  inspect_path "$1"
  if [ ! -d "$1" ]; then return 0; fi
  if ! real_path=$(readlink -f -- "$1"); then
    print_field risk "unknown $1"
    return 0
  fi
  case $inspected_trees in *"($real_path)"*) return 0 ;; esac
  inspected_trees="$inspected_trees($real_path)"
  inspect_tree_content "$real_path"
}

# inspect_tree_content DIRECTORY
inspect_tree_content() {
  if ! foreign_file=$(find_foreign_file "$1") || ! writable_file=$(find_writable_file "$1"); then
    print_field risk "unknown $1"
    return 0
  fi
  if [ -n "$foreign_file" ]; then print_field risk "owner-below $1"; fi
  if [ -n "$writable_file" ]; then print_field risk "mode-below $1"; fi
  if [ -z "$foreign_file" ] && [ -z "$writable_file" ]; then
    list_escaping_links "$1" | while IFS= read -r link; do inspect_tree "$link"; done
  fi
}

# find_foreign_file DIRECTORY
# Prints the first entry that no trusted user owns.
find_foreign_file() {
  find_in_tree "$1" ! -uid 0 ! -uid "$system_uid" ! -uid "$user_uid" -print -quit
}

# find_writable_file DIRECTORY
# Prints the first entry, other than a link or a socket, to which its group or everybody may write.
find_writable_file() {
  find_in_tree "$1" ! -type l ! -type s -perm /022 -print -quit
}

# list_escaping_links DIRECTORY
# Prints the links that may lead out of the directory. A relative link stays inside if it climbs fewer levels than it is deep.
list_escaping_links() {
  find_in_tree "$1" -type l -printf '%d\t%l\t%p\n' | awk -F '\t' '
    function count_climbs(text) { return gsub(/\.\./, "", text) }
    { depth = $1; target = $2; path = $3 }
    target ~ /^\// || count_climbs(target) >= depth { print path }'
}

# find_in_tree DIRECTORY EXPRESSION…
find_in_tree() {
  tree=$1
  shift
  find "$tree" -ignore_readdir_race -name "$skipped_name" -prune -o "$@" 2>/dev/null
}
