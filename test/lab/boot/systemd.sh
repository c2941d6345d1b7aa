#!/bin/sh
# Turns the first process of a lab host into the real systemd.
#
# The host's disk lies over this machine's, whose own services must not start. So at the first boot, the units that the
# machine has enabled are hidden, and the targets of a boot become empty ones. What is enabled later stays enabled.
set -eu
units=/etc/systemd/system
if [ ! -e "$units/lab.service" ]; then
  rm -rf "$units" /lib/systemd/system-generators /lib/systemd/system/*.target.wants
  mkdir -p "$units/multi-user.target.wants"
  for target in sysinit basic multi-user; do
    printf '[Unit]\nDefaultDependencies=no\nAllowIsolate=yes\n' >"$units/$target.target"
  done
  # There is no journald.
  mkdir -p /etc/systemd/system.conf.d
  printf '[Manager]\nDefaultStandardOutput=null\nDefaultStandardError=null\n' >/etc/systemd/system.conf.d/lab.conf
  printf '[Service]\nExecStart=/etc/lab/init.sh\nEnvironment=HOME=/root USER=root LANG=C.UTF-8\nKillMode=process\n' >/etc/lab/lab.service
  cp /etc/lab/*.service "$units"
  ln -s ../lab.service "$units/multi-user.target.wants"
fi
exec env -i container=lab /lib/systemd/systemd --unit=multi-user.target --log-target=null
