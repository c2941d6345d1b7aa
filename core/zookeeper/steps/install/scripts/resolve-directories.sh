#!/bin/sh
# Prints the real paths of the release and of the three directories, one per line. Then prints each argument that occurs
# as a line in the installed configuration.
: "${home?}" "${data_dir?}" "${data_log_dir?}" "${log_dir?}"

realpath -m -- "$home" "$data_dir" "$data_log_dir" "$log_dir" || exit 1
grep -hsxF -e "$1" -e "$2" -e "$3" "$home/conf/zoo.cfg" "$home/conf/java.env"
true
