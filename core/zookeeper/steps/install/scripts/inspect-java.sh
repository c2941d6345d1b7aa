#!/bin/sh
# Finds the Java that a server would use, and tries it as the server's $user, with the JVM flags in the arguments.
# $service and $java_home decide which Java that is (server-java.sh). If the host has no Java, nothing is printed.
#
#   failed=MESSAGE         the Java is missing from its home, the user may not run it, or it does not start
#   profileHome=DIRECTORY  only a login shell finds this Java
#   unwritable=DIRECTORY   the user cannot write to this one of the space-separated $log_directories
#   risk=KIND PATH         the user is root, and somebody else could modify that Java or $install_dir. Java is then not run
#   refused=MESSAGE        Java fails with the flags
#   … version "17.0.2" …   Java's own version line
#
# $tried_version is a version that has already started with these flags during this command, or empty.
. ./server-java.sh
: "${service?}" "${java_home?}" "${user?}" "${install_dir?}" "${log_directories?}" "${tried_version?}"

# The functions use $server_user and $java, which the main part at the end sets.
test_as_user() { run_as "$server_user" env test "$@"; }
run_java() { run_as "$server_user" "$java" "$@" </dev/null 2>&1; }

# Ends the script if there is no Java that the user could run.
exit_unless_java_is_runnable() {
  if ! command -v "$java" >/dev/null; then
    # The bare name `java` means that no home was selected, so the host simply has no Java.
    if [ "$java" != java ]; then echo "failed=there is no $java"; fi
    exit 0
  fi
  # A home from the arguments or from a login profile may lie in somebody's private directory.
  if [ -n "$java_home" ] || [ -n "$profile_home" ]; then
    if ! test_as_user -x "$java"; then
      echo "failed=$user may not run $java"
      exit 0
    fi
  fi
}

print_unwritable_log_directories() {
  # The list is split at spaces, and must not be expanded as a pattern.
  set -f
  for directory in $log_directories; do
    is_usable_log_directory "$directory" || echo "unwritable=$directory"
  done
}

is_usable_log_directory() {
  case $1 in
    /*) [ -d "$1" ] && test_as_user -w "$1" ;;
    # A relative path would depend on where the server is started.
    *) return 1 ;;
  esac
}

# Ends the script if root would run code that another user could modify.
exit_if_unsafe_for_root() {
  [ "$(id -u "$server_user")" = 0 ] || return 0
  risks=$(print_java_risks root "$java"; print_path_risks root "$install_dir")
  [ -n "$risks" ] || return 0
  printf '%s\n' "$risks"
  exit 0
}

# try_java FLAG…
# If Java fails with the flags, a second run without them tells rejected flags from a Java that does not start at all.
try_java() {
  if print_version_without_jvm "$@"; then return 0; fi
  if ! output=$(run_java "$@" -version); then
    print_error refused "$output"
    output=$(run_java -version) || print_error failed "$output"
  fi
  split_lines "$output" print_version_lines
}

# print_version_without_jvm FLAG…
# For `-fullversion`, the launcher loads the JVM's library, but starts no JVM. That is enough unless there are options to try.
# It prints a line such as `openjdk full version "17.0.15+6"` or `java full version "1.8.0_352-b08"`.
print_version_without_jvm() {
  if [ -z "$tried_version" ] && [ -n "$*${JAVA_TOOL_OPTIONS-}${JDK_JAVA_OPTIONS-}${_JAVA_OPTIONS-}" ]; then return 1; fi
  output=$(run_java -fullversion) || return 1
  case $output in *' full version "'[0-9]*) ;; *) return 1 ;; esac
  version=${output#*' full version "'}
  version=${version%%[!0-9._]*}
  if [ -n "$tried_version" ] && [ "$version" != "${tried_version%%-*}" ]; then return 1; fi
  echo "java version \"${tried_version:-$version}\""
}

print_version_lines() {
  for line; do
    case $line in *' version "'*) printf '%s\n' "$line" ;; esac
  done
}

# print_error KEY JAVA_OUTPUT
# Prints the first line of the output as KEY=LINE. A line "Picked up …" only announces JAVA_TOOL_OPTIONS, and is skipped.
print_error() {
  echo "$2" | grep -v '^Picked up ' | keep_first_nonempty_line | sed "s/^/$1=/"
}

keep_first_nonempty_line() { sed -n '/./{p;q}'; }

server_user=$(get_server_user "$user")
# This sets $java, and sets $profile_home if only a login shell finds that Java.
select_java "$service" "$java_home"
exit_unless_java_is_runnable
if [ -n "$profile_home" ]; then echo "profileHome=$profile_home"; fi
print_unwritable_log_directories
java=$(command -v "$java")
exit_if_unsafe_for_root
try_java "$@"
