# shellcheck shell=sh
# `print_field KEY VALUE` prints `KEY=VALUE` as one line, with `?` for each line break. Use it for a name that another user
# has chosen, which could otherwise add lines of its own. dash's `echo` even turns the two characters \n into a line break.

print_field() { printf '%s=%s' "$1" "$2" | tr '\n' '?'; echo; }
