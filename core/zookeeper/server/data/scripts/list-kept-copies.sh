#!/bin/sh
# Prints `file=BYTES DIRECTORY` for each snapshot and log in the version-2.aside-… directories.
. ../data-directory.sh
: "${data_dir?}" "${data_log_dir?}"
for dir in "$data_dir" "$data_log_dir"; do
  [ -d "$dir" ] || continue
  find -H "$dir" -mindepth 2 -maxdepth 2 \( -type d -prune -o -type f ! -name "$NO_LOG_PATTERN" -regextype posix-extended \
    -regex ".*/$BACKUP_NAME_REGEX/(snapshot|log)[.][^/]+" -printf 'file=%s %h\n' \) || exit 1
  [ ! "$data_dir" -ef "$data_log_dir" ] || break
done
