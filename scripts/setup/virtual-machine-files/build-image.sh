#!/usr/bin/env bash
# Builds what the lab's virtual machine boots from: `kernel`, `initrd`, and `disk`, an ext4 image of Debian 12 that is
# labelled for Debian's SELinux policy. The mount namespace keeps the mounts of an interrupted build from the machine.
#
# usage: unshare --mount build-image.sh DIRECTORY MIRROR
set -euo pipefail
directory=$1 mirror=$2
root=$directory/root

system=linux-image-cloud-amd64,systemd-sysv,udev,dbus,libpam-systemd,kmod,e2fsprogs
selinux="selinux-policy-default,policycoreutils,auditd"
tools=openssh-server,sudo,openjdk-17-jre-headless,python3,iproute2,procps,nftables

# Java's package needs the directory for its manual pages. The initrd gets only the drivers that QEMU's devices need.
# shellcheck disable=SC2016 # mmdebstrap passes the root to a hook as $1
mmdebstrap --mode=root --variant=apt --include="$system,$selinux,$tools" \
  --dpkgopt=force-unsafe-io --dpkgopt=force-confold \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
  --essential-hook='cd "$1" && mkdir -p usr/share/man/man1 etc/initramfs-tools/conf.d &&
    echo MODULES=list >etc/initramfs-tools/conf.d/lab && printf "virtio_%s\n" pci blk net >etc/initramfs-tools/modules' \
  bookworm "$root" "$mirror"

systemctl --root "$root" --quiet enable systemd-networkd
echo '/dev/vda / ext4 defaults 0 1' >"$root/etc/fstab"
: >"$root/etc/resolv.conf"
rm -f "$root"/etc/ssh/ssh_host_* "$root/.autorelabel"
# As on Red Hat's systems. The lab's other hosts have dash.
ln -sfT bash "$root/usr/bin/sh"

printf '%s\n' SELINUX=enforcing SELINUXTYPE=default >"$root/etc/selinux/config"
# setfiles reaches each file through /proc/self/fd.
mount -t proc proc "$root/proc"
chroot "$root" setfiles -F -m -e /proc /etc/selinux/default/contexts/files/file_contexts /
umount "$root/proc"

cp "$root"/boot/vmlinuz-* "$directory/kernel"
cp "$root"/boot/initrd.img-* "$directory/initrd"
mke2fs -q -t ext4 -d "$root" "$directory/disk" 4G
