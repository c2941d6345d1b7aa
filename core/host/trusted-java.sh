# shellcheck shell=sh
# Checks what a JVM would load, before root runs it. Like the functions of trusted-path.sh, these print `risk=KIND PATH` for
# each path that somebody other than root and USER can change, and nothing if all is safe.
. ./trusted-path.sh

# print_java_risks USER PROGRAM
# Covers a program such as `java` or `keytool`, and the JDK around it.
print_java_risks() (
  begin_inspection "$1"
  case $2 in */*) command -v -- "$2" >/dev/null || exit 0 ;; esac
  inspect_program "$2"
  jdk=${reached%/bin/*}
  # A wrapper script among the system's programs has no JDK around it.
  case $jdk in '' | /usr | /usr/local) exit 0 ;; esac
  if [ -d "$jdk/lib" ]; then inspect_tree "$jdk"; fi
)

# print_class_path_risks USER CLASS_PATH
# A class path has five kinds of entry:
#
#   entry                     what is checked
#   `.`, or an empty entry    the working directory, which is what Java takes both for. Apache's zkEnv.sh adds an empty entry
#   /opt/zk/conf              the whole directory
#   /opt/zk/lib/netty.jar     the whole directory `lib`, once for a row of such jars, so that one `chown -R` helps
#   /opt/zk/*                 every jar in that directory, as Java expands it
#   /opt/zk/zookeeper.jar     that file
print_class_path_risks() (
  account=$1
  begin_inspection "$account"
  # Each round takes the first entry off a list such as `a.jar:b.jar:`.
  entries=$2:
  checked_lib_directory=''
  # "$@" collects the files of the last two kinds, which are checked together at the end.
  set --
  while [ -n "$entries" ]; do
    entry=${entries%%:*}
    entries=${entries#*:}
    directory=${entry%/*}
    entry_name=${entry##*/}
    if [ -z "$entry" ] || [ "$entry" = . ]; then
      print_working_directory_risks "$account"
    elif [ -d "$entry" ]; then
      inspect_tree "$entry"
    elif is_lib_directory "$directory"; then
      if [ "$directory" = "$checked_lib_directory" ]; then continue; fi
      checked_lib_directory=$directory
      inspect_tree "$checked_lib_directory"
    elif [ "$entry_name" = '*' ]; then
      set -- "$@" "$directory"/*.jar
    else
      set -- "$@" "$entry"
    fi
  done
  inspect_paths "$@"
)

# is_lib_directory PATH
is_lib_directory() {
  case $1 in */lib) return 0 ;; *) return 1 ;; esac
}
