#!/bin/sh
# Stand-in for Pegasus's run.sh: echo "nodes -d" | run.sh shell --cluster a:34601,b:34601.
# Like the real script, changes into the directory of this file (or of the symlink to it), so relative paths after -o
# and -f resolve there. The JavaScript is compiled by test/lab/pegasus/bundle.ts.
code=$(dirname "$(readlink -f "$0")")
[ "$1" = shell ] || { echo "ERROR: this stand-in knows only: run.sh shell"; exit 1; }
cd "$(dirname "$0")" || exit 1
exec node "$code/../../../../.lab/pegasus-stand-in/shell.cjs" "$@"
