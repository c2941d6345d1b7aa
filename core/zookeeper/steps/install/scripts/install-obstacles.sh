# shellcheck shell=sh disable=SC2154 # the including script sets the variables
# The part of inspect-host.sh that finds settings of a host which would keep a newly installed server from running.
# `print_obstacles` prints one line for each, and obstacles.ts turns the lines into messages:
#
#   obstacle=readOnly DIRECTORY     its file system is mounted read-only
#   obstacle=noexec DIRECTORY       programs in $install_dir could not run
#   obstacle=inodes DIRECTORY       its file system has fewer than 1000 free inodes
#   obstacle=closed DIRECTORY       $user may not pass through this directory
#   obstacle=fileSize               the size of files is limited (ulimit -f)
#   obstacle=heap                   an -Xmx in _JAVA_OPTIONS would override the configured heap
#   obstacle=sharedLogs DIRECTORY   another ZooKeeper logs to $log_dir
#
# The including script sets $user, who will run the server, and $install_dir, $data_dir, $data_log_dir and $log_dir.
# Neither the user nor the directories need to exist yet.

print_obstacles() {
  for dir in "$install_dir" "$data_dir" "$data_log_dir" "$log_dir"; do
    existing_dir=$(find_nearest_existing "$dir")
    print_mount_obstacle "$dir" "$existing_dir"
    print_inode_obstacle "$dir" "$existing_dir"
    print_closed_directories "$dir" "$existing_dir"
  done
  grep -q '^Max file size  *unlimited' /proc/self/limits || echo obstacle=fileSize
  if java_options_set_heap; then echo obstacle=heap; fi
  print_shared_logs
}

# find_nearest_existing DIRECTORY
# Prints the directory, or its nearest ancestor that exists. The functions below take that as EXISTING_DIRECTORY.
find_nearest_existing() (
  candidate=$1
  while [ ! -d "$candidate" ]; do candidate=$(dirname "$candidate"); done
  printf '%s\n' "$candidate"
)

# print_mount_obstacle DIRECTORY EXISTING_DIRECTORY
print_mount_obstacle() {
  case ,$(get_mount_options "$2"), in
    *,ro,*) echo "obstacle=readOnly $1" ;;
    *,noexec,*) if [ "$1" = "$install_dir" ]; then echo "obstacle=noexec $1"; fi ;;
  esac
}

# get_mount_options EXISTING_DIRECTORY
# Prints options such as `rw,noexec`. A line of /proc/mounts is `DEVICE MOUNT_POINT TYPE OPTIONS …`, and if a mount point
# has several lines, the last one is in effect.
get_mount_options() {
  mount_point=$(stat -L -c %m "$1")
  awk -v point="$mount_point" '$2 == point { options = $4 } END { print options }' /proc/mounts
}

# print_inode_obstacle DIRECTORY EXISTING_DIRECTORY
print_inode_obstacle() {
  # In the output of df, $2 is the number of inodes, which is 0 if there is no limit, and $4 is the number of free ones.
  df -Pi "$2" | awk -v dir="$1" 'NR == 2 && $2 + 0 > 0 && $4 < 1000 { print "obstacle=inodes " dir }'
}

# print_closed_directories DIRECTORY EXISTING_DIRECTORY
# Walks up to /, and prints each directory on the way that $user may not enter.
print_closed_directories() {
  ancestor=$2
  # Every directory but $install_dir will be given to the user, so its own permissions do not matter.
  if [ "$1" != "$install_dir" ] && [ "$ancestor" = "$1" ]; then ancestor=$(dirname "$ancestor"); fi
  while [ "$ancestor" != / ]; do
    may_enter "$ancestor" || echo "obstacle=closed $ancestor"
    ancestor=$(dirname "$ancestor")
  done
}

# may_enter DIRECTORY
# A user that is yet to be created has the rights of everybody.
may_enter() {
  if user_exists "$user"; then
    runuser -u "$user" -- test -x "$1"
  else
    [ -n "$(find -H "$1" -maxdepth 0 -perm -001)" ]
  fi
}

user_exists() { id -u "$1" >/dev/null 2>&1; }

# A server inherits its environment either from this login or from systemd.
java_options_set_heap() {
  {
    echo "_JAVA_OPTIONS=$_JAVA_OPTIONS"
    systemctl show-environment
  } 2>/dev/null | grep -q '^_JAVA_OPTIONS=.*-Xmx'
}

# Packages of ZooKeeper use the same default log directory as we do. If the installation gave a source's log directory to
# another user, that source could not start in a rollback.
print_shared_logs() {
  if has_logs_of_other_user; then echo "obstacle=sharedLogs $log_dir"; fi
  # grep lists the command line of each process that has this option as an argument.
  grep -lsxzF -e "-Dzookeeper.log.dir=$log_dir" /proc/[0-9]*/cmdline | while read -r cmdline; do
    process=${cmdline%/cmdline}
    if sees_same_log_dir "$process" && is_zookeeper_process "$process" && ! runs_our_release "$process"; then
      echo "obstacle=sharedLogs $log_dir"
    fi
  done
}

has_logs_of_other_user() {
  zookeeper_logs=$(find -H "$log_dir" -mindepth 1 -maxdepth 1 -name 'zookeeper*' 2>/dev/null)
  [ -n "$zookeeper_logs" ] && [ "$(stat -L -c %U "$log_dir")" != "$user" ]
}

# These three take a process as /proc/PID. For a process in a container, the same path may be another directory.
sees_same_log_dir() { [ "$1/root$log_dir" -ef "$log_dir" ]; }
is_zookeeper_process() { grep -qsF org.apache.zookeeper.server "$1/cmdline"; }
runs_our_release() { grep -qsF "$install_dir/apache-zookeeper-" "$1/cmdline"; }
