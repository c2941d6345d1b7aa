#!/bin/sh
# Checks that a supervisord really runs the server with the process id $pid.
#
# The arguments are a command such as `supervisorctl pid zookeeper`, which prints the pid of the process that supervisord has
# started. That must be the server itself or one of its ancestors, such as a wrapper script. If the command prints anything
# else, such as another pid or an error message, this script prints that text as `answer=TEXT`.
. ../../../../zookeeper/discovery/process-tree.sh
: "${pid?}"

# A login that is not root may have sudo rights only for the user's start and stop commands, so nothing can be checked.
if [ "$(id -u)" != 0 ]; then exit 0; fi
# A missing program is reported by check-commands.sh.
if ! command -v "$1" > /dev/null; then exit 0; fi

# `paste` joins the lines of the answer into one.
answer=$(timeout 20 "$@" 2>&1 < /dev/null | paste -sd ' ' -)
# This function of process-tree.sh compares texts, so it simply fails for an answer that is not a pid.
if ! is_self_or_ancestor_of "$answer" "$pid"; then echo "answer=$answer"; fi
