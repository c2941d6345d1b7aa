#!/bin/sh
# Disables the server's systemd unit. An ensemble that was only partly created or removed may have none.
. ../../../../host/flush.sh
: "${unit_path?}"

[ -e "$unit_path" ] || exit 0
systemctl disable zookeeper || exit
wants=/etc/systemd/system/multi-user.target.wants
[ ! -d "$wants" ] || flush_paths "$wants"
