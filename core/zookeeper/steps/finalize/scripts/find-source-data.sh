# shellcheck shell=sh
# Functions that apply a `find` action to the files that `cleanUpSource` deletes.
#
# - `find_backups DIR ACTION` visits our backups in a data directory.
# - `find_content DIR ACTION` visits the entries of a version-2, except those that disable the server.
. ../../../server/data/data-directory.sh

find_backups() {
  root=$1
  shift
  find -H "$root" -mindepth 1 -maxdepth 1 ! -type f -regextype posix-extended -regex ".*/$BACKUP_NAME_REGEX" "$@"
}

find_content() {
  root=$1
  shift
  find -H "$root" -mindepth 1 -maxdepth 1 ! -name "$INVALID_LOG_PATTERN" "$@"
}
