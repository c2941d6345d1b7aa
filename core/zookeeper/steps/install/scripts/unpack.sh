#!/bin/sh
# Unpacks a release into its home directory and removes the archive. Creates the user if it is missing.
#
# Parameters:
#   archive  the path of the downloaded .tar.gz
#   sha512   the checksum that the archive must have
#   home     the directory that the release becomes, replacing any that is there
#   version  the ZooKeeper version that the archive must hold
#   user     the owner of the unpacked files
#   run      the id of this run, which makes the scratch directory's name unique
. ../../../../host/safe-paths.sh
: "${archive?}" "${sha512?}" "${home?}" "${version?}" "${user?}" "${run?}"

set -e
install_dir=$(dirname "$home")
scratch=.unpack-$run

main() {
  create_user_if_missing

  # The remaining steps work in $install_dir/$scratch, which no other user can access.
  enter_dir "$install_dir"
  rm -rf "$scratch"
  enter_scratch "$scratch"
  trap 'cd -P .. && rm -rf "$scratch"' EXIT

  copy_verified_archive
  extract_release
  replace_home
  remove_path "$archive"
}

create_user_if_missing() {
  id -u "$user" >/dev/null 2>&1 || useradd --system --home-dir "$install_dir" --shell /usr/sbin/nologin "$user"
}

# The owner of the archive's directory may have replaced the archive since it was checked, and root's tar would create
# device files. So this copies the archive to ./copy, and checks the copy.
copy_verified_archive() {
  # open_file makes the archive the subshell's standard input, without following a link.
  (open_file "$archive"; cat) >copy
  if [ "$(sha512sum <copy)" != "$sha512  -" ]; then
    echo "$archive has changed since its SHA-512 was checked. Find out who can write to its directory, and delete the file." >&2
    exit 1
  fi
}

# Turns ./copy into the directory ./release.
extract_release() {
  mkdir release
  tar -xzf copy -C release --strip-components=1
  rm copy
  if ! [ -e "release/lib/zookeeper-$version.jar" ]; then
    echo "the archive holds no lib/zookeeper-$version.jar: it is not a binary release of ZooKeeper $version" >&2
    exit 1
  fi
  chown -hR "$user:" release
  chmod -R go-w release
}

# Flushes ./release to the disk, and renames it to $home, which is beside the scratch directory.
replace_home() {
  # Before coreutils 8.24, sync has no -f and can only flush every file system.
  sync -f release 2>/dev/null || sync
  remove_path "$home"
  release_name=${home##*/}
  move_durably release "../$release_name"
}

main
