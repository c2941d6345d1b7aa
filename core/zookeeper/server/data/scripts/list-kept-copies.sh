#!/bin/sh
# Measures the old data that is kept beside a server's version-2, in the version-2.aside-… directories of $data_dir and
# $data_log_dir. Prints `file=BYTES DIRECTORY` for each snapshot and log there.
. ../data-directory.sh
: "${data_dir?}" "${data_log_dir?}"
for dir in "$data_dir" "$data_log_dir"; do
  [ -d "$dir" ] || continue
  # The entries that match INVALID_LOG_PATTERN hold no data: they only keep a disabled server from starting.
  find -H "$dir" -mindepth 2 -maxdepth 2 \( -type d -prune -o -type f ! -name "$INVALID_LOG_PATTERN" -regextype posix-extended \
    -regex ".*/$BACKUP_NAME_REGEX/(snapshot|log)[.][^/]+" -printf 'file=%s %h\n' \) || exit 1
  if [ "$data_dir" -ef "$data_log_dir" ]; then break; fi
done
