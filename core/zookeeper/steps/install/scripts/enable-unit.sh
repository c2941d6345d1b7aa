#!/bin/sh
# Loads the server's systemd unit, and makes it start at boot. systemctl does not flush the link that it creates.
. ../../../../host/flush.sh

systemctl daemon-reload && systemctl enable zookeeper &&
  flush_paths /etc/systemd/system /etc/systemd/system/multi-user.target.wants
