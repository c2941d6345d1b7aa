#!/bin/sh
# Tests whether the running server could use the files that a rollback writes for it. In $data_dir and in $data_log_dir, it
# creates a trial `version-2` with the owner and modes that a rollback would use. It then reads and writes there with the
# uid and groups of the server's process.
#
# The server is found by its client $port. If it may run in a container, $contained_with is its dataDir, by which that
# container is recognized. Otherwise $contained_with is empty.
#
#   stopped=yes                                   no server runs, so nothing was tested
#   denied=DIRECTORY, owner=UID:GID, user=UID:GID three lines for each failure: where, the files' owner, and the server's ids
. ../../../../host/safe-paths.sh
. ../../../discovery/servers.sh
. ../../../server/data/data-directory.sh
: "${port?}" "${contained_with?}" "${data_dir?}" "${data_log_dir?}"

TRIAL_DIR=.pulumi-zookeeper-access-trial

# try_directory DIRECTORY OWNER SERVER_PIDS
# Runs the trial in a private subdirectory, which becomes the working directory and is removed afterwards.
try_directory() (
  enter_dir "$1"
  rm -rf "./$TRIAL_DIR"
  enter_scratch "$TRIAL_DIR"
  trap 'cd -P .. && rm -rf "./$TRIAL_DIR"' EXIT
  create_trial_files "$2" || exit 1
  for server_pid in $3; do
    read_file_system_ids "$server_pid"
    if ! can_use_trial_files "$uid" "$gid" "${groups:-$gid}" 2>/dev/null; then
      printf 'denied=%s\nowner=%s\nuser=%s:%s\n' "$1" "$2" "$uid" "$gid"
    fi
  done
)

# create_trial_files OWNER
# Creates version-2/snapshot. The file is completed first and then moved, so that root writes nothing in a directory of
# another user. The last chmod lets the server's user pass through the working directory, which was private until then.
create_trial_files() {
  echo trial > snapshot && chmod 0640 snapshot && chown "$1" snapshot &&
    create_version_dir "$1" && mv snapshot "$VERSION_DIR/" &&
    chmod 0711 .
}

# read_file_system_ids PID
# Sets $uid, $gid and $groups, which has commas. A process has four uids and four gids, and the last of each applies to files.
read_file_system_ids() {
  uid='' gid='' groups=''
  while read -r key ids; do
    case $key in
      Uid:) uid=${ids##*[[:space:]]} ;;
      Gid:) gid=${ids##*[[:space:]]} ;;
      Groups:) for group in $ids; do groups=${groups:+$groups,}$group; done ;;
    esac
  done <"/proc/$1/status"
} 2>/dev/null

# can_use_trial_files UID GID GROUPS
# Reads the snapshot and creates a log. The working directory is passed as descriptor 3, because run_with_ids changes to /.
# That also skips the permissions of the parent directories, which may differ in a container.
can_use_trial_files() {
  # shellcheck disable=SC2016 # the inner shell expands it
  read_and_write='cat "$1/snapshot" > /dev/null && : > "$1/log"'
  run_with_ids "$1" "$2" "$3" sh -c "$read_and_write" sh "/proc/self/fd/3/$VERSION_DIR" 3< .
}

# run_with_ids UID GID GROUPS COMMAND…
# chroot is the only tool that takes numeric ids and groups on every host. A `+` keeps it from looking an id up as a name.
run_with_ids() {
  user_spec="+$1:+$2" group_list=$3
  shift 3
  chroot --userspec="$user_spec" --groups="$group_list" / "$@"
}

owner=$(find_server_owner "$data_dir" "$data_log_dir")
# `servers` prints the pid of each server process on the port.
server_pids=$(servers "$port" "$contained_with") || exit 1
[ -n "$server_pids" ] || echo stopped=yes
for trial_parent in "$data_dir" "$data_log_dir"; do
  try_directory "$trial_parent" "${owner:-0:0}" "$server_pids" || exit 1
done
