#!/bin/sh
# Prints `disabled=yes` if any part of what disable-server.sh has done is still in effect.
. ./disabled-state.sh
: "${data_dir?}" "${alone?}"
if is_notice "$logs/$NO_LOG" || is_real "$logs/$NO_LOG_DIR" ||
  { [ -z "$alone" ] && [ -e "$data_dir/$RENAMED_MYID" ] && ! [ -e "$data_dir/myid" ]; }; then
  echo disabled=yes
fi
