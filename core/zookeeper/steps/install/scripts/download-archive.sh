#!/bin/sh
# Downloads the URL on standard input to the file $destination. curl and wget follow a link at their output path, which
# another user may have planted. So they write into a private directory beside the destination, and the file is then moved.
# An unfinished download stays in that directory, and the next call for the same URL continues it.
. ../../../../host/safe-paths.sh
. ./download.sh
: "${destination?}"

MAX_FRUITLESS_ATTEMPTS=4

# Enters the directory of an earlier call, unless another user has replaced it.
enter_earlier_scratch() {
  if [ ! -d "./$scratch" ] || [ -L "./$scratch" ]; then return 1; fi
  enter_child "$scratch"
  if is_private_here; then return 0; fi
  cd -P .. || exit 1
  return 1
}

print_size() {
  if [ -e "$partial" ]; then stat -c %s "$partial"; else echo 0; fi
}

# Tries again for as long as the file grows.
download_with_retries() {
  largest_size=$(print_size)
  fruitless_attempts=0
  until printf '%s\n' "$url" | continue_download "$partial"; do
    size=$(print_size)
    if [ "$size" -gt "$largest_size" ]; then
      largest_size=$size
      fruitless_attempts=0
    else
      fruitless_attempts=$((fruitless_attempts + 1))
      if [ "$fruitless_attempts" -ge "$MAX_FRUITLESS_ATTEMPTS" ]; then return 1; fi
      sleep "$fruitless_attempts"
    fi
  done
}

# printf is built into the shell, so the URL becomes no program's argument.
read -r url
partial=archive-$(printf '%s' "$url" | cksum | tr ' ' -)

# Change to the destination's directory. This also sets $file_name to the destination's name in that directory.
enter_parent "$destination"
scratch=$file_name.part
if ! enter_earlier_scratch; then
  rm -rf "./$scratch"
  enter_scratch "$scratch"
fi
trap 'if [ ! -s "$partial" ]; then cd -P .. && rm -rf "./$scratch"; fi' EXIT

download_with_retries && move_durably "$partial" "../$file_name"
