# shellcheck shell=sh
# `mark_output MARK` prints a mark on both streams, now and when the shell exits. `output.ts` looks for them.
#
# With `log_output`, sudo relays the streams through pipes of its own, and drops what is left in them when the shell
# exits. The shell then stays until its input ends, which is how the reader confirms that it has both end marks.

mark_output() {
  # Without SHLVL, bash would take itself for the login shell and read the start-up files again.
  export SHLVL=1
  printf '\001%s\001' "$1"; printf '\001%s\001' "$1" >&2
  # shellcheck disable=SC2064 # the positional parameters may change until then
  trap "end_output $1" EXIT
}
end_output() {
  printf '\002%s\002' "$1"; printf '\002%s\002' "$1" >&2
  # The host lock must not depend on a reader who may be gone.
  exec 9>&-
  if is_relayed_by_sudo; then timeout 600 cat >/dev/null || :; fi
}
# shellcheck disable=SC3013 # dash, bash and BusyBox have test -ef
is_relayed_by_sudo() {
  { read -r parent_name <"/proc/$PPID/comm"; } 2>/dev/null && [ "$parent_name" = sudo ] &&
    ! { [ "/proc/$PPID/fd/1" -ef "/proc/$$/fd/1" ] && [ "/proc/$PPID/fd/2" -ef "/proc/$$/fd/2" ]; }
}
