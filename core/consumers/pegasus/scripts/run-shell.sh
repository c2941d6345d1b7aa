#!/bin/sh
# Pipes `input` to the user's command for Pegasus's shell, and prints what the shell prints. With `has_file`, the word
# FILE in the input is replaced with the path of a temporary file that holds `file_content`.
: "${shell_command?}" "${input?}" "${has_file?}" "${file_content?}"
if [ -z "$has_file" ]; then
  eval 'printf "%s\n" "$input" |' "$shell_command"
else
  file=$(mktemp) || exit 1
  trap 'rm -f "$file"' EXIT
  chmod 0644 "$file"
  printf '%s' "$file_content" > "$file"
  eval 'printf "%s\n" "$input" | sed "s,FILE,$file," |' "$shell_command"
fi
