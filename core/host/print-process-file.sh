# shellcheck shell=sh
# Prints a file as a process sees it, for print-file.sh. Such a file has a path below /proc/PID/root or /proc/PID/cwd, for
# example /proc/812/cwd/conf/zoo.cfg. The rest of that path comes from the arguments or the settings of the process, which its
# user controls. So root only opens /proc/PID/root or /proc/PID/cwd, and the file is read with the rights of that user.
#
# The including script may set $expected_uid to the real uid that the process had when it was found. If the pid has another
# uid by now, it has been reused, and nothing is read.
. ./builtins.sh

# is_process_file PATH
is_process_file() {
  case $1 in /proc/[0-9]*) ;; *) return 1 ;; esac
  # Removes the leading /proc/PID/.
  case ${1#/proc/*/} in root/* | cwd/*) return 0 ;; *) return 1 ;; esac
}

# print_process_file PATH MAX_BYTES
# Prints the beginning of the file, and ends the script.
print_process_file() {
  split_process_path "$1"
  max_bytes=$2
  read_process_credentials "$pid"
  if [ -n "${expected_uid-}" ] && [ "$expected_uid" != "$process_uid" ]; then
    echo "pid $pid has ended" >&2
    exit 1
  fi

  # The directory is opened with our rights, as descriptor 3. The reading command inherits that descriptor.
  exec 3<"/proc/$pid/$base_directory"
  file=/proc/self/fd/3/$relative_path
  if is_contained "$pid"; then
    print_contained_file "$pid" "$file" "$max_bytes"
  elif [ -p "$file" ]; then
    echo "the file is a named pipe" >&2
    exit 1
  else
    exec_as_process_user head -c "$max_bytes" "$file"
  fi
}

# split_process_path PATH
# For /proc/812/cwd/conf/zoo.cfg, sets pid=812, base_directory=cwd and relative_path=conf/zoo.cfg.
split_process_path() {
  below_proc=${1#/proc/}
  pid=${below_proc%%/*}
  below_pid=${below_proc#*/}
  base_directory=${below_pid%%/*}
  relative_path=${below_pid#*/}
}

# read_process_credentials PID
# Sets $process_uid and $process_gid to the real ids, which a setuid program does not change, and $process_groups to a list
# of all groups, separated by commas.
read_process_credentials() {
  process_uid='' process_gid=''
  # The lines look like `Uid: 992 992 992 992`, with the real id first, and `Groups: 4 27`. The kernel renders the whole file at
  # the first read, so they describe one moment.
  while read -r status_key first_id further_ids; do
    case $status_key in
      Uid:) process_uid=$first_id ;;
      Gid:) process_gid=$first_id ;;
      Groups:)
        process_groups=$process_gid
        for group_id in $first_id $further_ids; do process_groups=$process_groups,$group_id; done
        return 0
        ;;
    esac
  done <"/proc/$1/status"
  # cat says why the file cannot be read.
  cat "/proc/$1/status" >/dev/null
  exit 1
}

# is_contained PID
# Succeeds if the process is in a container, which means that it has both another root directory and another mount namespace.
is_contained() {
  [ ! "/proc/$1/root" -ef / ] && [ ! "/proc/$1/ns/mnt" -ef /proc/self/ns/mnt ]
}

# print_contained_file PID FILE MAX_BYTES
# The kernel resolves an absolute link from the host's root, so a link in a container can lead out of it. The file is therefore
# opened first, as standard input, and printed only if it is on one of the container's mounts.
print_contained_file() {
  # Descriptor 4 lists the container's mounts. Each line begins with the id of a mount.
  exec 4<"/proc/$1/mountinfo"
  exec_as_process_user sh -c '
    file=$1 max_bytes=$2
    if [ -f "$file" ] && exec <"$file"; then
      mount_id=$(sed -n "s/^mnt_id:[[:space:]]*//p" /proc/self/fdinfo/0)
      if grep -q "^$mount_id " <&4; then exec head -c "$max_bytes"; fi
    fi
    echo "the file cannot be read, or its path leads out of its container" >&2
    exit 1' sh "$2" "$3"
}

# exec_as_process_user COMMAND…
# Replaces this shell with the command, which gets the ids that `read_process_credentials` has found.
exec_as_process_user() {
  # A process of root needs no switch, and a login other than root cannot switch.
  if [ "$process_uid" = 0 ] || ! is_root; then exec "$@"; fi
  # chroot only switches the user here. It takes numeric ids, which the user of a container needs.
  exec chroot --userspec="+$process_uid:+$process_gid" --groups="$process_groups" / "$@"
}
