# shellcheck shell=sh
# Reads the state of restart-meta.sh from its files in `$directory`.

: "${directory?}"
is_running() { [ -e "$directory/runs" ] && ! flock -n -s "$directory/runs" true; }
is_waiting() { [ -e "$directory/waits" ] && [ ! -e "$directory/starts" ]; }
print_result() { cat "$directory/result" 2>/dev/null || echo "it has ended"; }
