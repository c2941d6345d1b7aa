#!/bin/sh
# Usage: frame.sh MARK TURN_FILE TURN_OWNER INPUT_BYTES PROGRAM [ARGUMENT…] Runs a program between two marks, and exits
# with its code. TURN_FILE is empty if the command does not need the host lock. The program's input ends after INPUT_BYTES,
# unless that is empty. The parameters are positional, because a named one could overwrite a variable in the program's
# environment.
. ../../scripts/marks.sh
. ./enter-turn.sh

mark_output "$1"
# Servers must be able to read what we create, whatever the login has set. Secrets get an explicit mode.
umask 022
[ -z "$2" ] || enter_turn "$2" "$3"
# `exec` runs the program, not a built-in of the same name. The lock is not inherited: a daemon would hold it forever.
case $4 in
  "") (shift 4; exec "$@") 9>&- ;;
  0) (shift 4; exec "$@") 9>&- </dev/null ;;
  *) head -c "$4" 9>&- | (shift 4; exec "$@") 9>&- ;;
esac
exit $?
