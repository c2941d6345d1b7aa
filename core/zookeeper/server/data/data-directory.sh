# shellcheck shell=sh
# The names in a data directory, and functions for scripts that replace `version-2`. See data-directory.ts.
#
# - `find_server_owner DATA_DIR LOG_DIR` prints the `uid:gid` that a stopped server's files need: the owner of its
#   newest snapshot or log, or else of its directories. The directory's owner alone is unreliable, because it may belong
#   to root and be group-writable. Root's files are skipped, because root can use any file.
# - `create_version_dir OWNER` creates `version-2` in the working directory.

# These names are also defined, and explained, in protocol/files/file-name.ts.
NO_LOG_PATTERN='log.7ffffffffffffff[ef]'
# shellcheck disable=SC2034 # used by the scripts that include this file
VERSION_DIR=version-2 NO_LOG=log.7fffffffffffffff NO_LOG_DIR=log.7ffffffffffffffe BACKUP_NAME_REGEX='version-2[.]aside-[[:alnum:]-]+([.][0-9]+)?'

find_server_owner() {
  set -- "$1/version-2/" "$2/version-2/" "$1/version-2.aside-"*/ "$2/version-2.aside-"*/ "$1/" "$2/"
  {
    for versions; do
      find "$versions" -maxdepth 1 -type f \( -name 'snapshot.*' -o -name 'log.*' \) ! -name "$NO_LOG_PATTERN" -printf '%T@ %U:%G\n'
    done | LC_ALL=C sort -rn | cut -d ' ' -f 2
    stat -c %u:%g "$@"
  } 2>/dev/null | awk '!/^0:/ && owner == "" { owner = $0 } { last = $0 } END { print (owner == "" ? last : owner) }'
}
create_version_dir() { mkdir -m 0750 version-2 && chown -h "$1" version-2; }
