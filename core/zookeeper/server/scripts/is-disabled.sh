#!/bin/sh
# Prints `disabled=yes` if the server cannot start, because any one measure of disable-server.sh is still in effect.
. ./disabled-state.sh
: "${data_dir?}" "${alone?}"

# A server that is $alone in its ensemble starts without a myid.
is_myid_renamed() {
  [ -z "$alone" ] && [ -e "$data_dir/$RENAMED_MYID" ] && ! [ -e "$data_dir/myid" ]
}

if is_nonempty_and_no_link "$txn_log_dir/$INVALID_LOG" || exists_and_is_no_link "$txn_log_dir/$INVALID_LOG_DIR" || is_myid_renamed; then
  echo disabled=yes
fi
