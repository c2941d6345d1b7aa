#!/bin/sh
# Prints `key=value` lines about a host that ZooKeeper is to be installed on. The calls at the end follow this table.
#
#   clock=MS  uid=UID  memory=KIB   the host's time, the login's uid, and the host's memory
#   missing=TOOL                    a tool that the installation needs is absent
#   missing=working TOOL            a tool is absent or does not behave as a move needs it to
#   myid=ID                         the id in $data_dir
#   unpacked=yes  systemd=yes       the release is in $home; systemd runs
#   unit=PATH                       a service named zookeeper belongs to another installation
#   data=yes                        a data directory has a version-2
#   foreign=OWNER PATH              some of that data does not belong to $user
#   free=KIB DIRECTORY              the free space for each of the four directories
#   obstacle=KIND [PATH]            a setting that would keep the server from running, see install-obstacles.sh
#
# Parameters: $user will run the server, and $home is the release's directory below $install_dir. Neither the user nor any
# directory needs to exist yet. $disabling_files_pattern matches the invalid logs with which this tool disables a server.
. ../../../../host/print-field.sh
. ../../../../host/print-file.sh
. ../../../../host/try-tools.sh
. ../../../server/data/data-directory.sh
. ./install-obstacles.sh
: "${home?}" "${user?}" "${install_dir?}" "${data_dir?}" "${data_log_dir?}" "${log_dir?}" "${disabling_files_pattern?}"

is_unpacked() { [ -x "$home/bin/zkServer.sh" ]; }

print_basics() {
  # Milliseconds are printed as nanoseconds without their last six digits, because the `date` of uutils ignores `%3N`.
  clock=$(date +%s%N)
  echo "clock=${clock%??????}"
  read_own_uid
  echo "uid=$own_uid"
  while read -r key kib _; do
    if [ "$key" = MemTotal: ]; then echo "memory=$kib"; break; fi
  done </proc/meminfo
}

print_missing_tools() {
  for tool in sha512sum tar gzip runuser sync; do
    command -v $tool >/dev/null || echo "missing=$tool"
  done
  if is_unpacked; then return 0; fi
  broken_tools=$(list_broken_tools)
  if [ -n "$broken_tools" ]; then split_lines "$broken_tools" printf 'missing=working %s\n'; fi
}

print_myid() {
  [ -r "$data_dir/myid" ] || return 0
  # print_file changes the directory and may exit, hence the subshell. It prints at most 100 bytes.
  myid=$(print_file "$data_dir/myid" 100)
  if [ -n "$myid" ]; then printf 'myid=%s\n' "${myid%%"$newline"*}"; fi
}

# Only the first unit or init script that exists matters. It is ours if it starts a release in $install_dir.
print_foreign_unit() {
  for unit in /etc/systemd/system/zookeeper.service /run/systemd/system/zookeeper.service \
    /usr/lib/systemd/system/zookeeper.service /lib/systemd/system/zookeeper.service /etc/init.d/zookeeper; do
    [ -e "$unit" ] || continue
    grep -qF "$install_dir/apache-zookeeper-" "$unit" || echo "unit=$unit"
    return
  done
}

# print_existing_data VERSION_DIRECTORY
print_existing_data() {
  [ -d "$1" ] || return 0
  echo data=yes
  find_foreign_path "$1"
  if [ -n "$foreign_path" ]; then print_field foreign "$(stat -L -c %U "$foreign_path") $foreign_path"; fi
}

# find_foreign_path VERSION_DIRECTORY
# Sets $foreign_path to the first path that does not belong to $user. If that user does not exist yet, this is the directory itself.
find_foreign_path() {
  foreign_path=$1
  if [ -z "$user_exists" ]; then return 0; fi
  # The files that disable a server are skipped: this tool wrote them as root, and removes them before the server starts.
  foreign_path=$(find -H "$1" -name "$disabling_files_pattern" -prune -o ! -user "$user" -print -quit)
}

# print_free_space DIRECTORY TOTAL FREE
print_free_space() { printf 'free=%s %s\n' "$3" "$1"; }

user_exists=''
if id -u "$user" >/dev/null 2>&1; then user_exists=yes; fi
find_existing_directories
print_basics
print_missing_tools
print_myid
if is_unpacked; then echo unpacked=yes; fi
if [ -d /run/systemd/system ]; then echo systemd=yes; fi
print_foreign_unit
print_existing_data "$data_dir/$VERSION_DIR"
print_existing_data "$data_log_dir/$VERSION_DIR"
for_each_file_system -k print_free_space
# Obstacles are checked only before the first installation of the release.
if ! is_unpacked; then print_obstacles; fi
true
