#!/bin/sh
# Checks what the user's commands need, without running them. The arguments are pairs:
#
# - `command INDEX` begins the checks of a command. They end at its first failure.
# - `program NAME` must be executable.
# - `sudo WORDS`, which are quoted for a shell, must be allowed without a password.
# - `unit NAME` must be known to systemd, and the programs that it starts must be executable.
# - `test COMMAND` must succeed, or else the preceding `reason TEXT` is reported.
#
# Prints `failed=INDEX REASON` for each command that cannot run, and `complete=yes` at the end.

# Also fails, without a message, for a built-in (`cd`, `if`, `test`), because what follows depends on its effect.
check_program() {
  case $1 in
    */*) [ -x "$1" ] && [ ! -d "$1" ] && return ;;
    *) location=$(command -v "$1") && case $location in */*) return ;; *) return 1 ;; esac ;;
  esac
  echo "failed=$index no program $1"
  return 1
}

check_output_of() {
  output=$("$@" 2>&1) && return
  case $output in *"Failed to connect to bus"* | *"not been booted with systemd"*) output="systemd is not running" ;; esac
  echo "failed=$index $(echo "$output" | tail -n 1)"
  return 1
}

# A unit that somebody has written by hand outlives the release that it starts. Skips a unit that has other files than the
# host, and a login that may be unable to see them.
check_unit_programs() {
  [ "$(id -u)" = 0 ] || return 0
  properties=$(systemctl show "$1" 2>/dev/null)
  echo "$properties" | grep -qE '^(Root(Directory|Image)|Bind(ReadOnly)?Paths)=.' && return
  # Our own units start their script through an interpreter.
  own_script='s,^ExecStart=.*=/usr/bin/env bash \(/[^ ]*/zkServer.sh\) start-foreground ;.*,\1,p'
  for program in $(echo "$properties" | sed -n -e "$own_script" -e 's,^ExecStart={ path=\(/[^ ]*\) ;.*ignore_errors=no.*,\1,p'); do
    check_program "$program" || return
  done
}

while [ $# -gt 0 ]; do
  [ "$1" != command ] || index=$2 has_failed=
  [ -n "$has_failed" ] || case $1 in
    program) check_program "$2" ;;
    sudo) eval "check_output_of sudo -n -l $2" ;;
    unit) check_output_of systemctl cat "$2" && check_unit_programs "$2" ;;
    reason) reason=$2 ;;
    test) (eval "$2") > /dev/null 2>&1 || { echo "failed=$index $reason"; false; } ;;
  esac || has_failed=yes
  shift 2
done
echo complete=yes
