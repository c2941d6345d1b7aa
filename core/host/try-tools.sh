# shellcheck shell=sh
# `list_broken_tools` tries the host's programs in a temporary directory, and prints each that is missing or behaves
# differently, so that the preview can refuse such a host. The tools of CentOS 7 and uutils (the Rust coreutils) must pass.
#
# Whatever changes a file is tried with the code that a move runs, because a tool may accept every option and still do something
# else. Options that only read are tried alone: in a pipe, a program that lacks one would pass for "nothing found".
. ./copy-attributes.sh
. ./flush.sh
. ./overwrite-file.sh
. ./safe-paths.sh

list_broken_tools() (
  if ! scratch=$(mktemp -d) || ! cd "$scratch"; then
    echo "mktemp -d"
    exit 0
  fi
  try_tools 2>/dev/null
  cd / && rm -rf "$scratch"
)

try_tools() {
  try_presence
  # The checks that only read a file all use this one.
  printf abcd >file
  try_text_tools
  try_changing_files
  try_file_tools
  try_time_and_locks
}

try_presence() {
  for tool in chmod chown df getent pgrep ps seq setsid sha256sum truncate xargs; do
    command -v "$tool" >/dev/null || echo "$tool"
  done
}

try_text_tools() {
  expect_output awk b "$(echo a b | awk -v field=2 '{ print $field }')"
  expect_output "sed -E" b "$(echo a | sed -nE 's/(a)/b/p')"
  expect_output "grep -z" yes "$(printf 'a\0b\0' | grep -qzxE b && echo yes)"
  expect_output "grep -o" b "$(grep --line-buffered -aoE 'b+' file)"
  expect_output "sort, cut or tr" ab "$(printf 'b:\na:\n' | sort -u | cut -d : -f 1 | tr -d '\n')"
  expect_output "head -c or tail -c" c "$(head -c 3 file | tail -c 1)"
  expect_output "find -printf or -regextype" "4 file" \
    "$(find -H . -ignore_readdir_race -maxdepth 1 -regextype posix-extended -regex '.*/(file)' -printf '%s %f' -quit)"
  expect_output "dd iflag=skip_bytes" bc \
    "$(dd if=file bs=64K iflag=skip_bytes,count_bytes,fullblock,nofollow skip=1 count=2 status=none)"
}

try_changing_files() {
  expect_output "dd or mv, in replacing a file" ab "$(printf ab | write_durably ./replaced && cat replaced)"

  # The appender's input is the path, two empty lines for "no host lock", and the data to append.
  printf ab >appended
  expect_output "dd, in appending to a file" abcd \
    "$(printf '%s\n\n\n%s' "$PWD/appended" cd | run_appender >/dev/null && cat appended)"

  printf x >short
  printf abcd >overwritten
  expect_output "dd, in overwriting a file" x "$(overwrite_file short overwritten && cat overwritten)"

  # The file that receives the attributes must keep its own content.
  printf own >receiver
  expect_output "cp, in copying a file's attributes" own \
    "$(chmod 640 file && copy_attributes file receiver && cat receiver)"
}

# Runs the script that appends to the journal. Like every `.` line that is not indented, the line below is replaced with
# that file's text before this script is sent to the host (script.ts).
run_appender() (
. ./ssh/scripts/append.sh
)

try_file_tools() {
  printf abc | expect_success "cmp -n" cmp -s -n 3 file -
  expect_success "ln -T, touch -h or mv -T" create_and_move_link
  # stat prints the size and the mount point, of which only the leading slash is the same on every host.
  expect_output "stat -c" "4 /" "$(stat -L -c '%s %m' file | cut -c 1-3)"
  # `open_file` makes the file standard input.
  expect_output "stat, in opening a file" abcd "$(open_file ./file && cat)"
  expect_output "readlink -m" /missing "$(readlink -m /missing/below/..)"
}

create_and_move_link() {
  ln -sfT file link && touch -h -t 203001010000 link && mv -fT link moved
}

try_time_and_locks() {
  # Nanoseconds have nine digits.
  expect_output "date +%N" 9 "$(date +%N | tr -cd 0-9 | wc -c)"
  expect_success "timeout -k, or sleep with a fraction" timeout -k 1 60 sleep 0.01
  expect_success "flock -w" flock -w 1 -s 9 9<file
}

# expect_output NAME EXPECTED ACTUAL
# Prints NAME if the output is not as expected.
expect_output() {
  if [ "$2" != "$3" ]; then echo "$1"; fi
}

# expect_success NAME COMMAND…
# Prints NAME if the command fails.
expect_success() {
  check_name=$1
  shift
  "$@" || echo "$check_name"
}
