#!/bin/sh
# Disables the server's systemd unit. An ensemble that was only partly created or removed may have none.
: "${unit_path?}"

[ ! -e "$unit_path" ] || systemctl disable zookeeper
