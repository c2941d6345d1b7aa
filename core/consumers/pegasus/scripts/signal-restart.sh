#!/bin/sh
# Sends `word` to restart-meta.sh. Prints nothing if that script is not running. Otherwise prints `waits` or `busy`, or
# the script's result once it has ended.
. ./restart-state.sh
: "${directory?}" "${word?}"
is_running || exit 0
case $word in
  look) echo busy; exit 0 ;;
  "hold again") ! is_waiting || { touch "$directory/hold" && echo waits; }; exit ;;
  *) touch "$directory/$word" || exit 1 ;;
esac
while is_running; do
  # The restart script acknowledges `hold` by removing the file.
  [ "$word" != hold ] || [ -e "$directory/hold" ] || ! is_waiting || { echo waits; exit 0; }
  sleep 0.02
done
print_result
