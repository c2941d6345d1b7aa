#!/bin/sh
# Starts the helper QuorumLogin.java for quorum-login.ts. The helper performs the SASL login to a leader's quorum port with
# ZooKeeper's own classes, and listens on a local port through which our process relays that login. It runs with the Java, the
# class path and the user of the server.
#   pid, owner  the server's process and its user
#   class       the helper's class file, in base64
#   "$@"        the rest of the JVM's command line: its flags, the class name QuorumLogin, and the helper's arguments
#
# The caller reads only the first line of the output, which is one of:
#   login=PORT TOKEN  the helper is listening
#   ended             the server has ended
#   risk=…            the reasons why root may not run that Java, separated by tabs
#   anything else     the reason why the helper did not start
. ../../../host/process-owner.sh
. ../../../host/trusted-java.sh
: "${pid?}" "${owner?}" "${class?}"

main() {
  PATH=$PATH:/usr/sbin:/sbin
  unset JAVA_TOOL_OPTIONS
  trap '' HUP PIPE
  [ -n "$owner" ] || answer_and_exit "it runs in a container, or its user is unknown"

  # 1. Read the server's Java and class path. enter_process changes to /proc/$pid, and fails unless it is still $owner's.
  enter_process "$pid" "$owner" || answer_and_exit ended
  java=$(readlink exe) || answer_and_exit ended
  # After an update of the JDK, the link ends in " (deleted)".
  java=${java% (deleted)}
  jars=$(read_class_path)

  # 2. Change to the server's working directory, to which entries of its class path may be relative.
  cd "/proc/$pid/cwd" || answer_and_exit ended
  if [ "$owner" = root ]; then refuse_untrusted_java "$java" "$jars"; fi

  # 3. Run the helper. Of its standard output, only the line `login=…` is passed on.
  directory=$(mktemp -d) || exit 1
  trap 'rm -rf "$directory"' EXIT
  write_helper_files "$directory"
  runuser -u "$owner" -- "$java" -Xmx64m -XX:TieredStopAtLevel=1 -cp "$directory:$jars" "$@" </dev/null 2>"$directory/errors" |
    grep --line-buffered '^login=' || print_failure "$directory/errors"
}

# answer_and_exit LINE
answer_and_exit() {
  echo "$1"
  exit
}

# Must run in /proc/$pid. Prints the argument after -cp or -classpath, or else the variable CLASSPATH.
read_class_path() {
  class_path=$(tr '\0' '\n' <cmdline | sed -n '/^-\(cp\|classpath\)$/{n;p;q}')
  if [ -z "$class_path" ]; then class_path=$(tr '\0' '\n' <environ | sed -n 's/^CLASSPATH=//p'); fi
  # Empty entries are dropped, so `:a::b:` becomes `a:b`. They stand for the working directory, from which the helper needs nothing.
  printf '%s\n' "$class_path" | sed 's/::*/:/g; s/^://; s/:$//'
}

# refuse_untrusted_java JAVA CLASS_PATH
# Ends the script if a user other than root can change the code that the JVM would load.
refuse_untrusted_java() {
  # Both functions print a line `risk=KIND PATH` for each such path.
  risks=$(print_java_risks root "$1"; print_class_path_risks root "$2")
  if [ -z "$risks" ]; then return 0; fi
  # paste joins the lines with tabs.
  printf '%s\n' "$risks" | paste -s -
  exit
}

# write_helper_files DIRECTORY
write_helper_files() {
  echo "$class" | base64 -d >"$1/QuorumLogin.class"
  # These empty configurations come first on the class path, so that the helper does not write to the server's log.
  echo '<configuration/>' >"$1/logback.xml"
  : >"$1/log4j.properties"
  chmod -R a+rX "$1"
}

# print_failure ERROR_FILE
# Prints the last line of the JVM's errors that is not part of a stack trace, or "no reason given" if there is no such line.
print_failure() {
  { echo "no reason given"; grep -v '^[[:space:]]' "$1"; } | tail -n 1
}

main "$@"
