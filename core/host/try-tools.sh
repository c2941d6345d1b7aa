# shellcheck shell=sh
# `list_broken_tools` tries the programs that the other scripts use, with their options, in a temporary directory. It
# prints each that is missing or behaves differently, such as `find -printf`. In a pipe, such a program prints nothing,
# which would pass for "nothing found". The tools of CentOS 7 must pass. When a script needs a new option, add it here.
. ./flush.sh

# expect_output NAME EXPECTED FOUND
expect_output() { [ "$2" = "$3" ] || echo "$1"; }

try_tools() {
  for tool in chmod chown df getent pgrep ps seq setsid sha256sum xargs; do command -v "$tool" >/dev/null || echo "$tool"; done
  printf 'abcd' >file
  expect_output awk b "$(echo a b | awk -v field=2 '{ print $field }')"
  expect_output "sed -E" b "$(echo a | sed -nE 's/(a)/b/p')"
  expect_output "grep -z" yes "$(printf 'a\0b\0' | grep -qzxE b && echo yes)"
  expect_output "grep -o" b "$(grep --line-buffered -aoE 'b+' file)"
  expect_output "sort, cut or tr" ab "$(printf 'b:\na:\n' | sort -u | cut -d : -f 1 | tr -d '\n')"
  expect_output "head -c or tail -c" c "$(head -c 3 file | tail -c 1)"
  expect_output "find -printf or -regextype" "4 file" \
    "$(find -H . -ignore_readdir_race -maxdepth 1 -regextype posix-extended -regex '.*/(file)' -printf '%s %f' -quit)"
  expect_output "dd iflag=skip_bytes" bc "$(dd if=file bs=64K iflag=skip_bytes,count_bytes,fullblock,nofollow skip=1 count=2 status=none)"
  flush_paths file . || echo "dd conv=fsync"
  { cp -pP file copy && truncate -s -1 copy; } || echo "cp -P or truncate"
  cmp -s -n 3 file copy || echo "cmp -n"
  { ln -sfT file link && touch -h -t 203001010000 link && mv -fT link moved; } || echo "ln -T, touch -h or mv -T"
  expect_output "stat -c" "4 /" "$(stat -L -c '%s %m' file | cut -c 1-3)"
  expect_output "stat -" 4 "$(stat -c %s - <file)"
  expect_output "readlink -m" /missing "$(readlink -m /missing/below/..)"
  expect_output "date +%N" 3 "$(date +%3N | tr -cd 0-9 | wc -c)"
  timeout -k 1 60 sleep 0.01 || echo "timeout -k, or sleep with a fraction"
  flock -w 1 -s 9 9<file || echo "flock -w"
}

list_broken_tools() (
  if ! scratch=$(mktemp -d) || ! cd "$scratch"; then echo "mktemp -d"; exit 0; fi
  try_tools 2>/dev/null
  cd / && rm -rf "$scratch"
)
