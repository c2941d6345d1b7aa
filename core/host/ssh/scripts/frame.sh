#!/bin/sh
# Usage: frame.sh MARK TURN_FILE TURN_OWNER PROGRAM [ARGUMENT…] Runs a program between two marks, and exits with its
# code. TURN_FILE is empty if the command does not need the host lock. The parameters are positional, because a named
# one could overwrite a variable in the program's environment.
. ../../scripts/marks.sh
. ./enter-turn.sh

print_begin_mark "$1"
# Servers must be able to read what we create, whatever the login has set. Secrets get an explicit mode.
umask 022
[ -z "$2" ] || enter_turn "$2" "$3"
# `exec` runs the program, not a built-in of the same name. The lock is not inherited: a daemon would hold it forever.
(shift 3; exec "$@") 9>&-
set -- "$1" $?
print_end_mark "$1"
exit "$2"
