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
: "${home?}" "${data_dir?}" "${data_log_dir?}" "${log_dir?}" "${data_dir_line?}" "${data_log_dir_line?}" "${log_dir_line?}"

# print_real_path NAME PATH
print_real_path() {
  real_path=$(realpath -m -- "$2") || exit 1
  printf '%s=%s\n' "$1" "$real_path"
}

# print_if_installed NAME LINE
print_if_installed() {
  if grep -qsxF -e "$2" "$home/conf/zoo.cfg" "$home/conf/java.env"; then echo "installed=$1"; fi
}

print_real_path home "$home"
print_real_path dataDir "$data_dir"
print_real_path dataLogDir "$data_log_dir"
print_real_path logDir "$log_dir"

print_if_installed dataDir "$data_dir_line"
print_if_installed dataLogDir "$data_log_dir_line"
print_if_installed logDir "$log_dir_line"
