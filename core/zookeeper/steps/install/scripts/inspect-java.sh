#!/bin/sh
# Prints Java's version line, `refused=MESSAGE` if it rejects the JVM flags in the arguments, and `failed=MESSAGE` if it
# does not start at all. `profileHome` is printed if only a login shell finds that Java, and `unwritable` for each of the
# space-separated $log_directories that the user cannot write to. Prints nothing if there is no Java.
. ./server-java.sh
: "${service?}" "${java_home?}" "${user?}" "${log_directories?}"

print_error() { echo "$output" | grep -v '^Picked up ' | sed -n "/./{s/^/$1=/p;q}"; }
# A user that is yet to be created will have the rights of nobody. A login without root is refused anyway.
test_as_user() {
  [ "$(id -u)" != 0 ] || runuser -u "$(id -un "$user" 2>/dev/null || echo nobody)" -- test "$@"
}

select_java "$service" "$java_home"
command -v "$java" >/dev/null || { [ "$java" = java ] || echo "failed=there is no $java"; exit 0; }
[ -z "$java_home$profile_home" ] || test_as_user -x "$java" || { echo "failed=$user may not run $java"; exit 0; }
[ -z "$profile_home" ] || echo "profileHome=$profile_home"
set -f
for directory in $log_directories; do
  # A relative path would depend on where the server is started.
  { [ "${directory#/}" != "$directory" ] && [ -d "$directory" ] && test_as_user -w "$directory"; } || echo "unwritable=$directory"
done
if ! output=$("$java" "$@" -version 2>&1); then
  print_error refused
  output=$("$java" -version 2>&1) || print_error failed
fi
echo "$output" | grep ' version "' || true
