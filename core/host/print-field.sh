# shellcheck shell=sh
# `print_field KEY VALUE` prints `KEY=VALUE` as one line, with `?` for each line break. Use it for a name that another user
# has chosen, which could otherwise add lines of its own. dash's `echo` even turns the two characters \n into a line break.
. ./builtins.sh

print_field() {
  case $1$2 in
    *"$newline"*) printf '%s=%s' "$1" "$2" | tr '\n' '?'; echo ;;
    *) printf '%s=%s\n' "$1" "$2" ;;
  esac
}
