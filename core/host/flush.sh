# shellcheck shell=sh
# Makes changes to files survive a power failure. Every script writes a lasting file through these functions, which
# `test/unit/host/durable-writes.test.ts` enforces.
#
# - `flush_paths PATH…` calls fsync(2) on each file or directory, and fails if any call fails.
# - `move_durably FROM TO` flushes a finished file, renames it, and flushes the directory of TO.
# - `write_durably PATH` replaces a file with standard input. Afterwards it has the old content or all of the new. No other
#   user may be able to write to its directory: there, build the file after `enter_scratch`, and use `move_durably`.
# - `write_line_durably PATH LINE` does the same with one line.

# Use `flush_paths` instead of `sync PATH`, which before coreutils 8.24 ignores its arguments and flushes every disk of the host.
flush_paths() {
  flush_status=0
  for flushed_path; do
    # dd flushes its standard output. That is opened for reading (`1<`), because a directory cannot be opened for writing.
    dd if=/dev/null conv=fsync status=none 1<"$flushed_path" || flush_status=1
  done
  return "$flush_status"
}

move_durably() {
  flush_paths "$1" || return 1
  mv -fT "$1" "$2" || return 1
  case $2 in
    */*) flush_paths "${2%/*}/" ;;
    *) flush_paths . ;;
  esac
}

# The content of DIRECTORY/NAME is first written to DIRECTORY/.NAME.part.
write_durably() {
  cat >"${1%/*}/.${1##*/}.part" && move_durably "${1%/*}/.${1##*/}.part" "$1"
}

write_line_durably() {
  printf '%s\n' "$2" >"${1%/*}/.${1##*/}.part" && move_durably "${1%/*}/.${1##*/}.part" "$1"
}
