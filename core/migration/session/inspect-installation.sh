#!/bin/sh
# Prints `configured=yes` if the release has a zoo.cfg, `unit=yes` if the unit starts it, and `systemd=yes` if systemd runs.
: "${home?}" "${unit_path?}"

[ ! -e "$home/conf/zoo.cfg" ] || echo configured=yes
! grep -qsF "$home/" "$unit_path" || echo unit=yes
[ ! -d /run/systemd/system ] || echo systemd=yes
