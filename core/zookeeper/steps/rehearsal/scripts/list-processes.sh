#!/bin/sh
# Lists the host's processes, except zombies and kernel threads. $server_pid is the pid of a server, or is empty.
#
#   process=PID PARENT_PID AGE_SECONDS START_TICKS NAME   for each process
#   wrapper=PID   with $server_pid, for each process that can only be starting a server or carrying its output, such as sh or tee
. ../../../discovery/neighbours.sh
. ../../../discovery/process-tree.sh
: "${server_pid?}"

# Prints the stat file of every process behind its path, as in `/proc/42/stat:42 (my name) S 1 42 …` (see proc(5)).
# The empty pattern matches every line, -H adds the path, and -s ignores a process that has ended meanwhile.
read_stat_files() { grep -asH '' /proc/[0-9]*/stat; }

# format_processes UPTIME_SECONDS TICKS_PER_SECOND
# Turns the lines of read_stat_files into `process=` lines.
format_processes() {
  awk -v uptime="$1" -v ticks_per_second="$2" '{
    # Take the pid from the path, and cut the path off. This leaves `42 (my name) S 1 42 …`.
    split($0, path_parts, "/")
    pid_in_path = path_parts[3]
    sub(/^[^:]*:/, "")

    # A line break in a name splits the line, and could forge a line for another pid. Such fragments are skipped.
    pid = $1
    has_all_fields = NF > 20 && $0 ~ /^[0-9]+ \(.*\) /
    if (pid != pid_in_path || !has_all_fields) next

    # The name may contain spaces and parentheses, so it reaches from the first `(` to the last `)`.
    name = $0
    sub(/^[^(]*\(/, "", name)
    sub(/\) [^)]*$/, "", name)

    # Cut off everything up to the end of the name. This leaves `S 1 42 …`.
    sub(/.*\) /, "")
    state = $1
    parent_pid = $2
    start_ticks = $20
    virtual_size = $21

    is_kernel_thread = virtual_size == 0
    if (state == "Z" || is_kernel_thread) next
    age_seconds = int(uptime - start_ticks / ticks_per_second)
    print "process=" pid, parent_pid, age_seconds, start_ticks, name
  }'
}

# Turns `process=42 1 …` into `42`.
extract_pids() { sed 's/^process=//; s/ .*//'; }

ticks_per_second=$(getconf CLK_TCK) || exit 1
read -r uptime _ < /proc/uptime || exit 1
processes=$(read_stat_files | format_processes "$uptime" "$ticks_per_second") || exit 1
printf '%s\n' "$processes"

[ -n "$server_pid" ] || exit 0
for pid in $(printf '%s\n' "$processes" | extract_pids); do
  if is_wrapper_of "$server_pid" "$pid"; then echo "wrapper=$pid"; fi
done
