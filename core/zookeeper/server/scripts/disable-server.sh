#!/bin/sh
# Renames a member's myid, and puts a file and a directory that are not logs among the transaction logs.
# Never fails, because any single measure is enough: myid may be a mount point, or the log disk may be full.
. ../../../host/flush.sh
. ../../../host/safe-paths.sh
. ./disabled-state.sh
: "${data_dir?}" "${data_log_dir?}" "${alone?}"
(
  [ -z "$alone" ] && [ -e "$data_dir/myid" ] || exit
  enter_dir "$data_dir"
  mv -fT myid "$RENAMED_MYID"
)
# The pin waits for this script, and the two directories are often on different disks.
flush_paths "$data_dir" &
(
  if ! [ -d "$logs" ]; then
    enter_dir "$data_log_dir"
    create_version_dir "$(find_server_owner "$data_dir" "$data_log_dir")"
    flush_paths .
  fi
  enter_dir "$logs"
  if is_notice "$NO_LOG" && is_real "$NO_LOG_DIR"; then exit; fi
  { [ ! -e .no-log ] && [ ! -L .no-log ]; } || rm -rf .no-log
  enter_scratch .no-log
  mkdir twin
  tee notice twin/README > /dev/null <<EOF
This ZooKeeper was stopped by pulumi-zookeeper, which moves its data to another ensemble.
It does not start while $NO_LOG or $NO_LOG_DIR is here. To start it anyway, run as root:
rm -rf $logs/$NO_LOG_PATTERN
EOF
  touch -t "$FUTURE_TIMESTAMP" notice twin/README twin
  command exec 3<notice
  command exec 4<twin/README
  is_notice "../$NO_LOG" || ! is_notice notice || mv -fT notice "../$NO_LOG"
  is_real "../$NO_LOG_DIR" || { [ ! -L "../$NO_LOG_DIR" ] || rm -f "../$NO_LOG_DIR"; mv -T twin "../$NO_LOG_DIR"; }
  cd -P .. && rm -rf .no-log
  # Unlike move_durably, this flushes the content and the directory at the same time, so that the pin waits only once.
  flush_paths /dev/fd/3 &
  flush_paths /dev/fd/4 &
  flush_paths .
  wait
)
flush_paths "$logs"
wait
