#!/bin/sh
# Checks whether the user's zkServer.sh command would act on the server that runs. zkServer.sh finds the process by a pid
# file in dataDir, so the zoo.cfg that it reads must have the same dataDir as the running server's. It also needs Java.
#
# Prints nothing if all is well. Otherwise it prints one or two of these lines:
#   mismatch=missing     the file that the command would read does not exist
#   mismatch=different   that file has another dataDir
#   mismatch=java        zkServer.sh would find no Java
#
# Parameters:
#   $config                  the file that the user's command would read
#   $config_seen_by_server   the same path, in the file system of the server's process
#   $running_config          the file that the server was started with
#   $bin                     the directory of zkServer.sh. If empty, Java is not checked
# The arguments are the words before zkServer.sh in the user's command, such as `runuser -u zookeeper --`.
. ../../../../zookeeper/discovery/zkserver-env.sh
: "${bin?}" "${config?}" "${config_seen_by_server?}" "${running_config?}"

# read_data_dir FILE
# Prints `/var/lib/zookeeper` for the line `dataDir = /var/lib/zookeeper`. If there are several such lines, the last counts.
read_data_dir() { sed -n 's/^[[:space:]]*dataDir[[:space:]]*=[[:space:]]*//p' "$1" | tail -n 1; }

# print_java_mismatch BIN_DIR [PREFIX…]
# print_zkserver_env, from the included file, prints `java=PATH`, in which PATH is empty if zkServer.sh would find no Java.
# This function turns that empty `java=` into `mismatch=java`, and drops every other line.
print_java_mismatch() { print_zkserver_env "$@" | sed -n 's/^java=$/mismatch=java/p'; }

if [ -e "$config" ]; then
  if [ ! "$config" -ef "$running_config" ] && [ "$(read_data_dir "$config")" != "$(read_data_dir "$running_config")" ]; then
    echo mismatch=different
  fi
elif [ -e "$config_seen_by_server" ]; then
  # The file exists only in the server's container, where the command presumably runs too. Nothing is compared then.
  :
else
  echo mismatch=missing
fi

# The search for Java runs commands through the arguments. A login that is not root may have sudo rights for the real
# command alone, so it skips the search.
if [ -n "$bin" ] && is_root; then
  print_java_mismatch "$bin" "$@"
fi
