# shellcheck shell=sh
# `list_broken_tools` tries the host's programs in a temporary directory, and prints each that is missing or behaves
# differently, so that the preview can refuse such a host. Call it in a subshell. The tools of CentOS 7 and uutils (the Rust coreutils) must pass.
#
# Whatever changes a file is tried with the code that a move runs, because a tool may accept every option and still do something
# else. Options that only read are tried alone: in a pipe, a program that lacks one would pass for "nothing found".
. ./copy-attributes.sh
. ./flush.sh
. ./overwrite-file.sh
. ./safe-paths.sh

list_broken_tools() {
  if ! scratch=$(mktemp -d) || ! cd "$scratch"; then
    echo "mktemp -d"
    exit 0
  fi
  try_tools 2>/dev/null
  cd / && rm -rf "$scratch"
}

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

# The input comes from files, because each stage of a pipeline would be one more process.
try_text_tools() {
  printf 'b: c\na: d\n' >lines
  printf 'a\0b\0' >words
  expect_output awk c "$(awk -v field=2 'NR == 1 { print $field }' lines)"
  expect_output "sed -E" b "$(sed -nE 's/(abcd)/b/p' file)"
  expect_success "grep -z" grep -qzxE b words
  expect_output "grep -o" b "$(grep --line-buffered -aoE 'b+' file)"
  sort -u lines >sorted
  cut -d : -f 1 sorted >fields
  expect_output "sort, cut or tr" ab "$(tr -d '\n' <fields)"
  head -c 3 file >beginning
  expect_output "head -c or tail -c" c "$(tail -c 1 <beginning)"
  expect_output "find -printf or -regextype" "4 file" \
    "$(find -H . -ignore_readdir_race -maxdepth 1 -regextype posix-extended -regex '.*/(file)' -printf '%s %f' -quit)"
  expect_output "dd iflag=skip_bytes" bc \
    "$(dd if=file bs=64K iflag=skip_bytes,count_bytes,fullblock,nofollow skip=1 count=2 status=none)"
}

try_changing_files() {
  expect_content "dd or mv, in replacing a file" abcd replaced write_durably ./replaced <file

  printf ab >appended
  expect_content "dd, in appending to a file" abcd appended append_to_file

  printf x >short
  printf abcd >overwritten
  expect_content "dd, in overwriting a file" x overwritten overwrite_file short overwritten

  # The file that receives the attributes must keep its own content.
  printf own >receiver
  chmod 640 file
  expect_content "cp, in copying a file's attributes" own receiver copy_attributes file receiver
}

# The appender's input is the path, two empty lines for "no host lock", and the data to append.
append_to_file() {
  printf '%s\n\n\n%s' "$PWD/appended" cd | run_appender >/dev/null
}

# Runs the script that appends to the journal. Like every `.` line that is not indented, the line below is replaced with
# that file's text before this script is sent to the host (script.ts). It may exit, so call it in a pipeline.
run_appender() {
. ./ssh/scripts/append.sh
}

try_file_tools() {
  printf abc >prefix
  expect_success "cmp -n" cmp -s -n 3 file - <prefix
  expect_success "ln -T, touch -h or mv -T" create_and_move_link
  # stat prints the size and the mount point, of which only the leading slash is the same on every host.
  case $(stat -L -c '%s %m' file) in "4 /"*) ;; *) echo "stat -c" ;; esac
  # `open_file` makes the file standard input.
  expect_output "stat, in opening a file" abcd "$(open_file ./file && print_line)"
  expect_output "readlink -m" /missing "$(readlink -m /missing/below/..)"
}

create_and_move_link() {
  ln -sfT file link && touch -h -t 203001010000 link && mv -fT link moved
}

try_time_and_locks() {
  # Nanoseconds have nine digits.
  case $(date +%N) in [0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]) ;; *) echo "date +%N" ;; esac
  expect_success "timeout -k, or sleep with a fraction" timeout -k 1 60 sleep 0.01
  expect_success "flock -w" flock -w 1 -s 9 9<file
}

# expect_output NAME EXPECTED ACTUAL
# Prints NAME if the output is not as expected.
expect_output() {
  if [ "$2" != "$3" ]; then echo "$1"; fi
}

# expect_content NAME EXPECTED FILE COMMAND…
# Prints NAME unless the command succeeds, and leaves the file with the expected text, which has no line break.
expect_content() {
  check_name=$1 expected_content=$2 checked_file=$3 content=''
  shift 3
  # `read` succeeds only if it finds a line break.
  if ! "$@" || IFS= read -r content <"$checked_file" || [ "$content" != "$expected_content" ]; then echo "$check_name"; fi
}

print_line() {
  IFS= read -r content
  printf %s "$content"
}

# expect_success NAME COMMAND…
# Prints NAME if the command fails.
expect_success() {
  check_name=$1
  shift
  "$@" || echo "$check_name"
}
