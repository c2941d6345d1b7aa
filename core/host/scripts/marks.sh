# shellcheck shell=sh
# Shell functions that print a mark on both streams, before and after a command's output. `output.ts` looks for them.

print_begin_mark() {
  # Without SHLVL, bash would take itself for the login shell and read the start-up files again.
  export SHLVL=1
  printf '\001%s\001' "$1"; printf '\001%s\001' "$1" >&2
}
print_end_mark() { printf '\002%s\002' "$1"; printf '\002%s\002' "$1" >&2; }
