#!/bin/sh
# Gives the disk of the virtual machine the name, address, keys and ZooKeeper that the lab has prepared for the host. The
# accounts and sshd's configuration remain Debian's.
#
# usage: unshare --mount fill-machine-disk.sh DISK ROOT FILES RELEASE ADDRESS GATEWAY
#   ROOT     where to mount the disk   FILES  the host's own files, as disk.ts has written them
#   RELEASE  the layer with the old ensemble's ZooKeeper, or empty
set -eu
disk=$1 root=$2 files=$3 release=$4 address=$5 gateway=$6

mount -o loop "$disk" "$root"
chroot "$root" useradd --uid 1900 --password '*' --shell /bin/bash sre
[ -z "$release" ] || cp -a "$release/opt" "$root"
cd "$files"
for path in etc/hostname etc/hosts etc/ssh/ssh_host_* etc/sudoers.d/* root/.ssh home/sre/.ssh opt var/log/zookeeper; do
  [ ! -e "$path" ] || cp -a --parents "$path" "$root"
done
printf '%s\n' '[Match]' Name=eth0 '[Network]' "Address=$address" "Gateway=$gateway" LinkLocalAddressing=no \
  >"$root/etc/systemd/network/lab.network"
# These would only compete for the one emulated core.
systemctl --root "$root" --quiet mask getty.target timers.target e2scrub_reap.service modprobe@.service \
  dev-hugepages.mount dev-mqueue.mount sys-kernel-debug.mount sys-kernel-tracing.mount systemd-modules-load.service \
  systemd-network-generator.service systemd-binfmt.service systemd-random-seed.service systemd-update-utmp.service
# The lab's class archives fit only this machine's Java, and a JVM whose archive is missing does not use its own.
mkdir -p "$root/opt/class-data"
for side in source target; do
  ln -s /usr/lib/jvm/java-17-openjdk-amd64/lib/server/classes.jsa "$root/opt/class-data/$side.jsa"
done

mount -t proc proc "$root/proc"
chroot "$root" sh -ec '. /etc/selinux/config
  setfiles -F -m "/etc/selinux/$SELINUXTYPE/contexts/files/file_contexts" /etc /home /opt /root /var/log'
umount --recursive "$root"
