#!/bin/sh
# Finds out where the directories of an ensemble really are, and which of them the installed server uses already.
#
# Parameters:
#   $home                                            the directory of the release
#   $data_dir, $data_log_dir, $log_dir               the three directories that are given to the server's user
#   $data_dir_line, $data_log_dir_line, $log_dir_line  the line that configures each, such as `dataDir=/var/lib/zookeeper`
#
# Output:
#   home=, dataDir=, dataLogDir=, logDir=   each path with its symbolic links resolved; it need not exist
#   installed=NAME                          for each of the last three whose line is in the release's zoo.cfg or java.env
. ../../../../host/builtins.sh
: "${home?}" "${data_dir?}" "${data_log_dir?}" "${log_dir?}" "${data_dir_line?}" "${data_log_dir_line?}" "${log_dir_line?}"

# print_real_paths HOME DATA_DIR DATA_LOG_DIR LOG_DIR
print_real_paths() {
  if [ $# != 4 ]; then
    echo "one of the directories leads to a path with a line break" >&2
    exit 1
  fi
  printf 'home=%s\ndataDir=%s\ndataLogDir=%s\nlogDir=%s\n' "$@"
}

# print_installed LINE…
print_installed() {
  for line; do
    if [ "$line" = "$data_dir_line" ]; then echo installed=dataDir; fi
    if [ "$line" = "$data_log_dir_line" ]; then echo installed=dataLogDir; fi
    if [ "$line" = "$log_dir_line" ]; then echo installed=logDir; fi
  done
}

real_paths=$(realpath -m -- "$home" "$data_dir" "$data_log_dir" "$log_dir") || exit 1
split_lines "$real_paths" print_real_paths
if [ ! -d "$home/conf" ]; then exit 0; fi
split_lines "$(grep -ahsxF -e "$data_dir_line" -e "$data_log_dir_line" -e "$log_dir_line" "$home/conf/zoo.cfg" "$home/conf/java.env")" print_installed
