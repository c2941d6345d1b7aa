#!/bin/sh
# Checks what the user's commands need, without running them. The arguments are pairs of a keyword and a value:
#
#   command INDEX   begins the checks of a command, which end at its first failure
#   program NAME    must be executable
#   sudo WORDS      must be allowed without a password; the words are quoted for a shell
#   unit NAME       must be known to systemd, and the programs that it starts must be executable
#   reason TEXT     is what to report if the next `test` fails
#   test COMMAND    must succeed
#
# For example: command 0 program systemctl unit zookeeper command 1 program pkill
#
# Prints `failed=INDEX REASON` for each command that cannot run, and `complete=yes` at the end.
. ../../../../host/builtins.sh

main() {
  while [ $# -gt 0 ]; do
    keyword=$1 value=$2
    shift 2
    if [ "$keyword" = command ]; then
      index=$value
      skip_rest=
    elif [ -n "$skip_rest" ]; then
      continue
    elif [ "$keyword" = reason ]; then
      test_reason=$value
    elif [ "$keyword" = program ] && is_builtin "$value"; then
      # This is no failure. But what follows a built-in such as `cd` or `if` may depend on it, and cannot be checked.
      skip_rest=yes
    elif ! failure=$(check_requirement "$keyword" "$value" "$test_reason"); then
      echo "failed=$index $failure"
      skip_rest=yes
    fi
  done
  echo complete=yes
}

# is_builtin NAME
# For a built-in or a keyword of the shell, `command -v` prints only the name. For a program, it prints a path.
is_builtin() {
  if is_path "$1"; then return 1; fi
  location=$(command -v "$1") && ! is_path "$location"
}

is_path() {
  case $1 in
    */*) return 0 ;;
    *) return 1 ;;
  esac
}

# check_requirement KEYWORD VALUE TEST_REASON
# Like all `check_` functions below, this either succeeds silently, or prints the reason and fails.
check_requirement() {
  case $1 in
    program) check_program "$2" ;;
    sudo) eval "check_succeeds sudo -n -l $2" ;;
    unit) check_succeeds systemctl cat "$2" && check_unit_programs "$2" ;;
    test) check_test "$2" "$3" ;;
  esac
}

# check_program NAME
check_program() {
  if is_path "$1"; then
    if [ -x "$1" ] && [ ! -d "$1" ]; then return 0; fi
  elif command -v "$1" >/dev/null; then
    return 0
  fi
  printf 'no program %s\n' "$1"
  return 1
}

# check_succeeds PROGRAM ARGUMENT...
# Runs the program. If it fails, the reason is the last line of its output.
check_succeeds() {
  if output=$("$@" 2>&1); then return 0; fi
  case $output in
    *"Failed to connect to bus"* | *"not been booted with systemd"*) echo "systemd is not running" ;;
    *) echo "$output" | tail -n 1 ;;
  esac
  return 1
}

# check_unit_programs UNIT
# A unit may still exist after its ZooKeeper release was deleted, so this checks the programs that the unit starts.
check_unit_programs() {
  # A login other than root may be unable to see the programs.
  if ! is_root; then return 0; fi
  properties=$newline$(systemctl show "$1" 2>/dev/null)$newline
  # A unit with one of these properties sees another file system than the host.
  for name in RootDirectory RootImage BindPaths BindReadOnlyPaths; do
    case $properties in *"$newline$name="[!"$newline"]*) return 0 ;; esac
  done
  for program in $(printf %s "$properties" | list_unit_programs); do
    check_program "$program" || return
  done
}

# Reads the output of `systemctl show`, and prints the program of each ExecStart line.
list_unit_programs() {
  # The source may have been installed by this package, whose units start zkServer.sh through an interpreter. Print the script:
  #   ExecStart={ path=/usr/bin/env ; argv[]=/usr/bin/env bash /opt/zk/bin/zkServer.sh start-foreground ; … }
  print_script='s,^ExecStart=.*=/usr/bin/env bash \(/[^ ]*/zkServer.sh\) start-foreground ;.*,\1,p'
  # Otherwise print the `path`. With `ignore_errors=yes`, the unit starts even if the program is missing, so that is skipped:
  #   ExecStart={ path=/opt/run ; argv[]=/opt/run ; ignore_errors=no ; … }
  print_path='s,^ExecStart={ path=\(/[^ ]*\) ;.*ignore_errors=no.*,\1,p'
  sed -n -e "$print_script" -e "$print_path"
}

# check_test COMMAND REASON
check_test() {
  if (eval "$1") >/dev/null 2>&1; then return 0; fi
  printf '%s\n' "$2"
  return 1
}

main "$@"
