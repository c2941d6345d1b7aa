#!/bin/sh
# Times what a pin and a journal entry wait for. Prints in milliseconds how long it takes to flush the server's
# directories (`data_ms`), and then the directory of the journals (`journal_ms`). Prints `nft=no` if the host lacks
# nftables.
. ../../../host/flush.sh
. ../../../host/safe-paths.sh
. ../data/data-directory.sh
: "${data_dir?}" "${data_log_dir?}" "${journal_dir?}"

read_clock() { read -r uptime _ </proc/uptime; now_ms=$(((${uptime%.*} * 100 + 1${uptime#*.} - 100) * 10)); }
# Flushing a clean directory may not reach the disk. Setting its times to their current values makes it dirty.
flush_directory() (enter_dir "$1"; touch -r . .; flush_paths .) 2>/dev/null

read_clock
began_ms=$now_ms
flush_directory "$data_dir" &
flush_directory "$data_log_dir/$VERSION_DIR"
wait
read_clock
echo "data_ms=$((now_ms - began_ms))"
began_ms=$now_ms
flush_directory "$journal_dir"
read_clock
echo "journal_ms=$((now_ms - began_ms))"
PATH=$PATH:/usr/sbin:/sbin
command -v nft >/dev/null || echo nft=no
