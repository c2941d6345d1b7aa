# shellcheck shell=sh
# Gets a server's current version-2 directory out of the way without deleting any data, for back-up.sh and restore.sh.
#   data_log_dir  The server's dataLogDir.
#   backup        The name of a backup of version-2, such as `version-2.aside-RUN`.
: "${data_log_dir?}" "${backup?}"

# Renames version-2 in the working directory to `$backup.N`, or removes it if it is empty.
#
# The caller runs this first in dataDir, and then in dataLogDir. The two copies belong together, and should get the same N. So
# the first call takes the lowest number that is free in both directories, and the second call then finds that number again,
# even if the script was interrupted between the two.
move_version_dir_to_numbered_copy() {
  [ -d version-2 ] || return 0
  if rmdir version-2 2>/dev/null; then return 0; fi
  copy_number=1
  while [ -e "$data_log_dir/$backup.$copy_number" ] || [ -e "$backup.$copy_number" ]; do
    copy_number=$((copy_number + 1))
  done
  mv -T version-2 "$backup.$copy_number"
}
