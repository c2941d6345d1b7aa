# shellcheck shell=sh
# Shell functions that read from /proc which program a process runs, and how it is related to other processes.

# get_parent_pid PID
get_parent_pid() { sed -n 's/^PPid:[[:space:]]*//p' "/proc/$1/status" 2>/dev/null; }

# get_program_name PID
# Prints the file name of the process's executable, such as `java`, even if an update has deleted that file.
get_program_name() {
  program=$(readlink "/proc/$1/exe" || cat "/proc/$1/comm") 2>/dev/null
  program=${program% (deleted)}
  printf '%s\n' "${program##*/}"
}

# list_ancestors PID
# Prints the process itself, then its parent, and so on up to init.
list_ancestors() (
  while [ "${1:-0}" -gt 0 ]; do
    echo "$1"
    set -- "$(get_parent_pid "$1")"
  done
)

# is_self_or_ancestor_of ANCESTOR_PID PID
is_self_or_ancestor_of() { list_ancestors "$2" | grep -qxF -e "$1"; }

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
