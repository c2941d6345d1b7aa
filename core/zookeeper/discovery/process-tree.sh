# shellcheck shell=sh
# Shell functions that read from /proc which program a process runs, and how it is related to other processes.

# read_status_field PID KEY
# Sets $status_value to the first word after a key such as `PPid:`, or to nothing if the process is gone.
read_status_field() {
  while read -r status_key status_value _; do
    if [ "$status_key" = "$2" ]; then return 0; fi
  done <"/proc/$1/status" || :
  status_value=''
} 2>/dev/null

# has_process_ended PID
# Succeeds if the process is gone, or is a zombie.
has_process_ended() {
  read_status_field "$1" State:
  [ "$status_value" = Z ] || [ ! -d "/proc/$1" ]
}

# read_executable_name PID
# Sets $executable_name to the file name of the process's executable, such as `java`, even if an update has deleted that file.
read_executable_name() {
  { executable_name=$(readlink "/proc/$1/exe") || IFS= read -r executable_name <"/proc/$1/comm" || :; } 2>/dev/null
  executable_name=${executable_name% (deleted)}
  executable_name=${executable_name##*/}
}

# find_ancestors PID
# Sets $ancestors to the pid of the process's parent, that of its parent, and so on up to init, each followed by a space.
find_ancestors() {
  ancestors=''
  read_status_field "$1" PPid:
  while [ "${status_value:-0}" -gt 0 ]; do
    ancestors="$ancestors$status_value "
    read_status_field "$status_value" PPid:
  done
}

# is_self_or_ancestor_of ANCESTOR_PID PID
is_self_or_ancestor_of() {
  find_ancestors "$2"
  for relative in "$2" $ancestors; do
    if [ "$relative" = "$1" ]; then return 0; fi
  done
  return 1
}

# list_descendants PID
# Prints the process itself and all of its descendants.
list_descendants() {
  # Each line of grep's output reads `/proc/PID/status:PPid: PARENT_PID`.
  grep -sH '^PPid:' /proc/[0-9]*/status | awk -v root="$1" '
    {
      count = split($1, path, "/")
      parent[path[count - 1]] = $2
    }
    END {
      for (pid in parent) {
        ancestor = pid
        while (ancestor != root && ancestor in parent) ancestor = parent[ancestor]
        if (ancestor == root) print pid
      }
    }'
}
