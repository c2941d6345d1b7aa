#!/bin/sh
# Admits the user who has called sudo past each guard of the host that does not know that user yet. Prints nothing.
. ./guard.sh

for file in "$guard_file_prefix"*; do
  if [ -e "$file" ] && ! grep -qx "${SUDO_UID:-0}" "$file"; then admit_login "${file##*-}" || exit; fi
done
