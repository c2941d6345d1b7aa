# shellcheck shell=sh
# The part of ../find-supervisor.sh that recognizes a script in /etc/init.d as the supervisor of the server process $pid, which
# belongs to the user $owner.
#
# An init script leaves no process behind, only a pid file. So the names of scripts are guessed from the pid files that name the
# server, and a script counts if its `status` command succeeds.
. ./supervisor-checks.sh
: "${pid?}" "${owner?}"

# Returns if no init script is found. Otherwise it ends the script, with the init script or with an obstacle.
exit_if_init_script() {
  find_pid_files
  guess_script_names "$pid_files"
  for name in $script_names; do
    script=/etc/init.d/$name
    check_program_trusted root "$script" || exit_with_obstacle "the init script $script, which another user can change"
    if (cd / && timeout 20 "$script" status) > /dev/null 2>&1 < /dev/null; then
      exit_with_supervisor sysv "$script" no
    fi
  done
}

# Sets $pid_files to the pid files in /var/run and its direct subdirectories that name the server.
# - The first line skips names with unusual characters, such as a line break, and directories that anyone can write to.
# - The second line selects the files of root or of the server's user that have at most one block of 512 bytes.
find_pid_files() {
  pid_files=$(LC_ALL=C find /var/run/ -mindepth 1 -maxdepth 2 \( -name '*[!A-Za-z0-9_.-]*' -o -type d -perm -002 \) -prune -o \
    -type f -name '*.pid' -size -2 \( -uid 0 -o -user "${owner:-root}" \) \
    -exec grep -lsx "$pid" {} + 2>/dev/null)
}

# guess_script_names PID_FILES
# Sets $script_names to the init scripts that may have written the files.
#
#   /var/run/zookeeper_server.pid             zookeeper-server
#   /var/run/zookeeper/zookeeper-server.pid   zookeeper-server and zookeeper
#   /var/run/zookeeper/sshd.pid               zookeeper
#   /var/run/lock/sshd.pid                    nothing
#
# The server's user may own a subdirectory, and could name a file in it after any other service. So the name of such a file
# counts only if it begins with the name of its directory. `lock` is shared by all services, and so identifies none.
guess_script_names() {
  script_names=''
  for pid_file in $1; do
    relative_path=${pid_file#/var/run/}
    name=${relative_path##*/}
    name=${name%.pid}
    case $name in *_*) name=$(echo "$name" | tr _ -) ;; esac
    case $relative_path in
      lock/*) ;;
      */*)
        subdirectory=${relative_path%/*}
        case $name in "$subdirectory"*) script_names="$script_names $name" ;; esac
        script_names="$script_names $subdirectory"
        ;;
      *) script_names="$script_names $name" ;;
    esac
  done
}
