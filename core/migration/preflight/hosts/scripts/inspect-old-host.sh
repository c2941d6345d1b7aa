#!/bin/sh
# Before a rollback, reads what a stopped old server needs in order to run again.
#   $data_dir, $data_log_dir   the server's directories
#   $config                    the path of its zoo.cfg
#   arguments                  paths at which its Java may be
# $config and the arguments come from the journal, which is not trusted. So no Java is run, and only numbers are printed from
# the file. Prints:
#   java=yes              for each argument that is an executable file
#   dataFree, logFree     the KiB that a user other than root can still write to each directory
#   tickTime, initLimit   from $config, if that is a file
. ../../../../host/builtins.sh
: "${data_dir?}" "${data_log_dir?}" "${config?}"

# print_free_space KEY DIRECTORY
# Ends the script with an error if df reports nothing.
print_free_space() {
  key=$1
  # A missing directory would be created on the file system of its nearest existing parent.
  find_existing_directory "$2"
  # After a heading, df prints a line such as `/dev/sda1 1000 400 550 43% /`. The fourth column is the available space.
  free_kib=$(df -Pk -- "$existing_directory" | awk 'NR == 2 { print $4 }')
  if [ -z "$free_kib" ]; then exit 1; fi
  echo "$key=$free_kib"
}

# print_timing_settings ZOO_CFG
# Turns a line such as `tickTime = 2000` or `initLimit: 10` into `tickTime=2000` or `initLimit=10`.
print_timing_settings() {
  sed -nE 's/^[[:space:]]*(tickTime|initLimit)[[:space:]=:]+([0-9]+)[[:space:]]*$/\1=\2/p' "$1"
}

for java in "$@"; do
  if [ -f "$java" ] && [ -x "$java" ]; then echo java=yes; fi
done
print_free_space dataFree "$data_dir"
print_free_space logFree "$data_log_dir"
if [ -f "$config" ]; then print_timing_settings "$config"; fi
