#!/bin/sh
# Prints its parameters, its session, and its own command line.
: "${data_dir?}" "${is_forced?}"

printf 'data_dir=%s\n' "$data_dir"
printf 'is_forced=%s\n' "$is_forced"
printf 'arg=%s\n' "$@"
printf 'session=%s\n' "$(ps -o sid= -p $$)"
printf 'command_line=%s\n' "$(tr '\0\n' '  ' < /proc/$$/cmdline)"
