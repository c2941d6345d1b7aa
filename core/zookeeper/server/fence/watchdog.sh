#!/bin/sh
# Releases the fence of one attempt when its deadline passes, unless the server has been pinned by then. Prints nothing.
. ./fence.sh
: "${attempt?}"

# Shorter than any lease, so that a freeze is noticed before its deadline without a notification.
POLL_CENTISECONDS=50

is_watched() { load_state "$attempt" && [ "$state" != pinned ] && [ "$state" != committed ]; }

watch() {
  # Exempt this process from the OOM killer.
  { echo -1000 >/proc/$$/oom_score_adj; } 2>/dev/null
  is_watched || return
  echo $$ >>"$fence/watchdogs"
  while is_watched; do
    if has_time_left; then
      delay=$((deadline - now < POLL_CENTISECONDS ? deadline - now : POLL_CENTISECONDS))
      sleep "0.$((delay / 10))$((delay % 10))"
    else
      # Check again under the lock, because a pin may have ended in the meantime.
      if lock_fence && is_watched && ! has_time_left; then release_fence; fi
      unlock_fence
    fi
  done
}

watch </dev/null
exit 0
