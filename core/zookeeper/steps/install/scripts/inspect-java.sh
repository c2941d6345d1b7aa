#!/bin/sh
# Prints Java's version line, `refused=MESSAGE` if it rejects the JVM flags in the arguments, and `failed=MESSAGE` if it
# does not start at all. Prints nothing if there is no Java on the PATH.
. ./server-java.sh
: "${service?}"

print_error() { echo "$output" | grep -v '^Picked up ' | sed -n "/./{s/^/$1=/p;q}"; }

select_java "$service"
command -v "$java" >/dev/null || { [ "$java" = java ] || echo "failed=JAVA_HOME has no $java"; exit 0; }
if ! output=$("$java" "$@" -version 2>&1); then
  print_error refused
  output=$("$java" -version 2>&1) || print_error failed
fi
echo "$output" | grep ' version "' || true
