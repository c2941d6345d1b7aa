# shellcheck shell=sh
# Prints processes in the format that sockets.ts parses.

# print_args KEY PID
# Prints `arg.KEY=ARGUMENT` for each word of the command line, and nothing if the process has ended.
print_args() {
  tr '\0\n' '\n ' 2>/dev/null <"/proc/$2/cmdline" | awk -v key="$1" '{ print "arg." key "=" $0 }'
}

# print_listeners PORT PIDS
print_listeners() {
  for listener in $2; do
    echo "listener=$1/$listener"
    print_args "$1/$listener" "$listener"
  done
}
