#!/bin/sh
# Prints the end of a server's log and of its standard error, without the frames of stack traces. The files are read as
# the server's user, who could replace them with links.
: "${user?}" "${log_dir?}" "${systemd_unit?}" "${lines?}"

print_end() { tr -d '\000' | grep -av '^[[:space:]]*\(at \|\.\.\. \)' | tail -n "$lines" | cut -c 1-300; }

for file in "$log_dir/zookeeper.log" "$log_dir"/zookeeper*.out; do
  [ -z "$user" ] || runuser -u "$user" -- tail -n 500 "$file" 2>/dev/null | print_end
done
[ -z "$systemd_unit" ] || journalctl -q -u "$systemd_unit" -o cat -n 500 2>/dev/null | print_end
