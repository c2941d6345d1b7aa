# shellcheck shell=sh
# `overwrite_file FROM TO` writes the content of FROM into the existing file TO, and flushes it. TO is not emptied first, because
# its program may read it at any moment.
overwrite_file() {
  dd if="$1" of="$2" bs=256K oflag=nofollow conv=notrunc,nocreat status=none &&
    dd if=/dev/null of="$2" bs=1 seek="$(wc -c <"$1")" oflag=nofollow conv=nocreat,fsync status=none
}
