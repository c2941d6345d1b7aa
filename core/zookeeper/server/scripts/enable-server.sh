#!/bin/sh
# Undoes disable-server.sh. A myid that was written in the meantime, for example by configuration management, is kept.
#
# If `record` exists, the server is closed (closed.ts), and the invalid log is replaced by a link to `mark` instead of being
# removed. The script then prints `closed=yes`, and `rebooted=yes` if the mark is missing.
. ../../../host/flush.sh
. ../../../host/safe-paths.sh
. ./disabled-state.sh
: "${data_dir?}" "${data_log_dir?}" "${record?}" "${mark?}"
if [ -e "$record" ]; then
  echo closed=yes
  [ -s "$mark" ] || echo rebooted=yes
  [ -d "$logs" ] || { enter_dir "$data_log_dir"; create_version_dir "$(find_server_owner "$data_dir" "$data_log_dir")"; flush_paths .; }
fi
if [ -e "$record" ] || [ -d "$logs" ]; then
  enter_dir "$logs"
  if [ -e "$record" ]; then
    ln -sfT "$mark" "$NO_LOG" && touch -h -t "$FUTURE_TIMESTAMP" "$NO_LOG" || exit 1
    rm -rf "$NO_LOG_DIR"
  else rm -rf "$NO_LOG_DIR" "$NO_LOG"; fi
  flush_paths .
fi
[ -e "$data_dir/$RENAMED_MYID" ] || exit 0
enter_dir "$data_dir"
if [ -e myid ]; then rm -f "$RENAMED_MYID"; else mv -T "$RENAMED_MYID" myid && flush_paths .; fi
