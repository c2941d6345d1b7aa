#!/bin/sh
# Turns the first process of a lab host into the real systemd.
#
# The host's disk is an overlay on this machine's root, but the machine's services must not start on the host. The
# first boot therefore hides the machine's enabled units and empties the boot targets. Units enabled later stay
# enabled.
set -eu
units=/etc/systemd/system
if [ ! -e "$units/lab.service" ]; then
  rm -rf "$units" /lib/systemd/system-generators /lib/systemd/system/*.target.wants
  mkdir -p "$units/multi-user.target.wants"
  for target in sysinit basic multi-user; do
    printf '[Unit]\nDefaultDependencies=no\nAllowIsolate=yes\n' >"$units/$target.target"
  done
  # Discard the output of services, because the host runs no journald.
  mkdir -p /etc/systemd/system.conf.d
  printf '[Manager]\nDefaultStandardOutput=null\nDefaultStandardError=null\n' >/etc/systemd/system.conf.d/lab.conf
  printf '[Service]\nExecStart=/etc/lab/init.sh\nEnvironment=HOME=/root USER=root LANG=C.UTF-8\nKillMode=process\n' >/etc/lab/lab.service
  cp /etc/lab/*.service "$units"
  ln -s ../lab.service "$units/multi-user.target.wants"
fi
exec env -i container=lab /lib/systemd/systemd --unit=multi-user.target --log-target=null
