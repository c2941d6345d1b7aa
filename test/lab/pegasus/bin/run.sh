#!/bin/sh
# Stand-in for the run.sh that starts pegasus_shell: echo "nodes -d" | ./run.sh shell --cluster a:34601,b:34601.
# Like the real script before 2.6, it works only in its own directory. The JavaScript is compiled by test/lab/pegasus/bundle.ts.
code=$(dirname "$(readlink -f "$0")")
[ "$1" = shell ] || { echo "ERROR: this stand-in knows only: run.sh shell"; exit 1; }
if [ "${PEGASUS_STAND_IN_RELEASE-}" = 2.6 ]; then cd "$(dirname "$0")" || exit 1; fi
sed -n '' "$(pwd)/src/shell/config.ini" || exit
exec node "$code/../../../../.lab/pegasus-stand-in/shell.cjs" "$@"
