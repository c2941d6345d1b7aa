#!/bin/sh
# Disables and stops the server's systemd unit. An ensemble that was only partly created or removed may have none.
. ../../../../host/flush.sh
: "${unit_path?}"

[ -e "$unit_path" ] || exit 0
systemctl disable zookeeper || exit
# The unit may be waiting to restart a server that has failed.
systemctl stop zookeeper || exit
wants=/etc/systemd/system/multi-user.target.wants
[ ! -d "$wants" ] || flush_paths "$wants"
