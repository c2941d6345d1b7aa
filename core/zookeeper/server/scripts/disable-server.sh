#!/bin/sh
# Keeps a server from starting (disable.ts). It takes three measures, on each of which ZooKeeper exits at start:
#   1. It renames myid in $data_dir, unless the server is $alone in its ensemble, and so needs no myid.
#   2. It adds a file with the name of a transaction log, $NO_LOG. Its text tells the operator how to start the server anyway.
#   3. It adds a directory with the name of a log, $NO_LOG_DIR, which survives clean-up jobs. Its README has the same text.
#
# Prints nothing, and never fails, because any single measure is enough: myid may be a mount point, or the log disk may be full.
#
# From the includes:
#   enter_dir PATH      changes the directory, or exits if the path has an untrusted link
#   enter_scratch NAME  creates a subdirectory that no other user can access, and changes to it
#   flush_paths PATH…   calls fsync
#   $txn_log_dir        version-2 in $data_log_dir
#   and the constants in capitals
. ../../../host/flush.sh
. ../../../host/safe-paths.sh
. ./disabled-state.sh
: "${data_dir?}" "${data_log_dir?}" "${alone?}"

main() {
  if [ -z "$alone" ] && [ -e "$data_dir/myid" ]; then rename_myid; fi
  # The write pause of a cutover waits for this script, and the two directories are often on different disks.
  flush_paths "$data_dir" &
  add_invalid_logs
  # add_invalid_logs flushes nothing if it ends early, for example because an interrupted run has already added both entries.
  flush_paths "$txn_log_dir"
  wait
}

# This function and the next are subshells, so that an exit in one of them does not prevent the other measures.
rename_myid() (
  enter_dir "$data_dir"
  mv -fT myid "$RENAMED_MYID"
)

add_invalid_logs() (
  if ! [ -d "$txn_log_dir" ]; then create_txn_log_dir; fi
  enter_dir "$txn_log_dir"
  if is_nonempty_and_no_link "$NO_LOG" && exists_and_is_no_link "$NO_LOG_DIR"; then exit; fi

  # The server's user controls this directory, so both entries are built in a private one, and then renamed into place.
  if [ -e "$SCRATCH_DIR" ] || [ -L "$SCRATCH_DIR" ]; then rm -rf "$SCRATCH_DIR"; fi
  enter_scratch "$SCRATCH_DIR"
  build_entries
  # These descriptors let us flush the two files after they were renamed. `command` keeps a failure from ending the shell.
  command exec 3<"$NEW_LOG"
  command exec 4<"$NEW_LOG_DIR/README"
  move_entries_to_parent
  cd -P .. && rm -rf "$SCRATCH_DIR"

  # The two files and $txn_log_dir are flushed at the same time, so that a cutover waits for the disk only once.
  flush_paths /dev/fd/3 &
  flush_paths /dev/fd/4 &
  flush_paths .
  wait
)

SCRATCH_DIR=.no-log
# The names that $NO_LOG and $NO_LOG_DIR have while they are in the scratch directory.
NEW_LOG=notice
NEW_LOG_DIR=directory

create_txn_log_dir() {
  enter_dir "$data_log_dir"
  create_version_dir "$(find_server_owner "$data_dir" "$data_log_dir")"
  flush_paths .
}

# Runs in the scratch directory.
build_entries() {
  mkdir "$NEW_LOG_DIR"
  tee "$NEW_LOG" "$NEW_LOG_DIR/README" > /dev/null <<END
This ZooKeeper was stopped by pulumi-zookeeper, which moves data between it and another ensemble.
It does not start while $NO_LOG or $NO_LOG_DIR is here. To start it anyway, run as root:
rm -rf $txn_log_dir/$NO_LOG_PATTERN
END
  touch -t "$FUTURE_TIMESTAMP" "$NEW_LOG" "$NEW_LOG_DIR/README" "$NEW_LOG_DIR"
}

# Runs in the scratch directory, so `..` is $txn_log_dir. An entry that is already in effect there is kept.
move_entries_to_parent() {
  if ! is_nonempty_and_no_link "../$NO_LOG"; then
    # On a full disk the new file is empty. It is then of no use, because ZooKeeper skips an empty log.
    if is_nonempty_and_no_link "$NEW_LOG"; then mv -fT "$NEW_LOG" "../$NO_LOG"; fi
  fi
  if ! exists_and_is_no_link "../$NO_LOG_DIR"; then
    if [ -L "../$NO_LOG_DIR" ]; then rm -f "../$NO_LOG_DIR"; fi
    mv -T "$NEW_LOG_DIR" "../$NO_LOG_DIR"
  fi
}

main
