#!/bin/sh
# Reads what a stopped server needs in order to run again. The arguments are Java programs. They come from the journal, as
# does $config, so none of them is run, and only numbers are printed from that file. Prints:
#   java                  for each argument that is an executable file
#   dataFree, logFree     the KiB that a user other than root can still write to each directory
#   tickTime, initLimit   from $config, if that is a file
: "${data_dir?}" "${data_log_dir?}" "${config?}"

# print_free KEY DIRECTORY. A missing directory would be created on the file system of its parent.
print_free() {
  while [ ! -d "$2" ]; do set -- "$1" "$(dirname "$2")"; done
  df -Pk -- "$2" | awk -v key="$1" 'NR == 2 { print key "=" $4 } END { exit NR < 2 }' || exit
}

for java; do
  if [ -f "$java" ] && [ -x "$java" ]; then echo java=yes; fi
done
print_free dataFree "$data_dir"
print_free logFree "$data_log_dir"
[ ! -f "$config" ] || sed -nE 's/^[[:space:]]*(tickTime|initLimit)[[:space:]=:]+([0-9]+)[[:space:]]*$/\1=\2/p' "$config"
