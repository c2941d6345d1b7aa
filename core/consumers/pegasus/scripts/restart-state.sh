# shellcheck shell=sh
# Reads the state of restart-meta.sh from its files in `$folder`.

: "${folder?}"
is_running() { [ -e "$folder/runs" ] && ! flock -n -s "$folder/runs" true; }
is_waiting() { [ -e "$folder/waits" ] && [ ! -e "$folder/starts" ]; }
print_result() { cat "$folder/result" 2>/dev/null || echo "it has ended"; }
