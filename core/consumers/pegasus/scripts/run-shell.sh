#!/bin/sh
# Pipes `input` to the user's command for Pegasus's shell, and prints what the shell prints. The command is evaluated by
# itself, so that all of `cd DIRECTORY && ./run.sh` is behind the pipe.
: "${shell_command?}" "${input?}"
printf '%s\n' "$input" | (eval "$shell_command")
