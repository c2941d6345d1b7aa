#!/bin/sh
# Prints `works=yes` if the host's Python can import the comma-separated `$modules`. Otherwise prints the interpreter and
# its error, if there is one, and the host's package manager.
. ../../../../host/python.sh
: "${modules?}"

if python=$(find_python 2>/dev/null); then
  failure=$(cd / && "$python" -E -S -c "import $modules" 2>&1) && { echo works=yes; exit 0; }
  echo "python=$python"
  echo "failure=$(printf '%s\n' "$failure" | tail -n 1)"
fi
# Where dnf exists, yum is an alias of it.
for manager in apt-get dnf yum zypper apk; do
  ! PATH=$PATH:/usr/sbin:/sbin command -v "$manager" >/dev/null || { echo "manager=$manager"; break; }
done
