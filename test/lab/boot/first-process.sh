#!/bin/sh
# The first process of a lab host: builds its file system, then turns into the host's init.
#
# It runs in its own mount, PID and UTS namespaces. The host's disk is an overlay over this machine's root. Other mounts
# hide what the host must not share with the machine: processes, run-time files and other hosts' disks.
#
# usage: first-process.sh NAME DISK LAYERS STATE INIT
#   NAME    host name          DISK   directory with upper/, work/, root/ and the lists `shared` and `separate-disks`
#   LAYERS  lower layers above the machine's root, colon-terminated, or empty
#   STATE   the lab's own directory, hidden from the hosts
#   INIT    systemd, or sh for a host without it
set -eu
name=$1 disk=$2 layers=$3 state=$4 init=$5

hostname "$name"
checkout=$(cd "$(dirname "$0")/../../.." && pwd)
if [ -z "${PULUMI_ZOOKEEPER_LAB_ROOTLESS-}" ]; then
  mount -t overlay "lab-$name" -o "lowerdir=${layers}/,upperdir=$disk/upper,workdir=$disk/work" "$disk/root"
  cd "$disk/root"
else
  # A user namespace may not put an overlay over a directory that contains mounts, such as /. So the host's own files are
  # its root, and each directory that scripts/setup/namespace-files/prepare.sh has put in /run/machine gets an overlay.
  mount --bind "$disk/upper" "$disk/root"
  cd "$disk/root"
  mkdir -p dev mnt proc run srv sys tmp
  for link in bin sbin lib lib64; do ln -sfn "usr/$link" "$link"; done
  for bottom in /run/machine/*; do
    top=${bottom##*/}
    lower=$(IFS=:; for layer in $layers; do [ ! -d "$layer/$top" ] || printf %s: "$layer/$top"; done)
    mkdir -p "$top" "$disk/work/$top"
    mount -t overlay "lab-$name" -o "userxattr,lowerdir=$lower$bottom,upperdir=$disk/upper/$top,workdir=$disk/work/$top" "$top"
  done
fi
mount -t proc proc proc
if [ "$init" = systemd ]; then
  # systemd must not change the machine, so it gets a private /dev, sees only its own cgroup, and cannot write to /sys.
  mount -t tmpfs -o mode=755 tmpfs dev
  for device in null zero full random urandom tty; do cp -a "/dev/$device" dev; done
  mkdir dev/shm dev/pts
  mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  for settings in fs kernel vm; do mount --bind -o ro "proc/sys/$settings" "proc/sys/$settings"; done
else
  mount --rbind /dev dev
  mount --rbind /sys sys
fi
mount -t tmpfs -o mode=1777 tmpfs dev/shm
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=1777 tmpfs tmp
# The overlay does not include the machine's other mounts, so the directory is missing if it is on a volume.
mkdir -p ".$state"
mount -t tmpfs -o mode=700 tmpfs ".$state"
mkdir run/sshd run/lock
# The Pegasus stand-ins run from the checkout, so mount it if the host's /tmp hides it or it is on another disk.
if ! [ -e ".$checkout/package.json" ]; then
  mkdir -p ".$checkout"
  mount --bind "$checkout" ".$checkout"
fi
[ ! -e "$disk/separate-disks" ] || while read -r path; do mount --bind "$disk/upper$path" ".$path"; done <"$disk/separate-disks"
while read -r path folder; do
  mount --bind "$folder" ".$path"
  # A separate remount keeps flags such as nosuid, which a user namespace may not clear.
  mount -o remount,bind,ro ".$path"
done <"$disk/shared"

pivot_root . .
umount -l .
cd /
# The network namespace outlives the host. A power cut would clear its firewall and its routing, so we do that here.
! [ -x /usr/sbin/nft ] || /usr/sbin/nft flush ruleset
for tool in iptables ip6tables; do
  list=/proc/net/${tool%tables}_tables_names
  [ ! -x /usr/sbin/xtables-legacy-multi ] || [ ! -e "$list" ] || while read -r table; do
    for action in -F -X; do /usr/sbin/xtables-legacy-multi "$tool" -t "$table" "$action"; done
  done <"$list"
done
ip xfrm policy flush
echo 1 >/proc/sys/net/ipv4/conf/lo/disable_policy
for setting in /proc/sys/net/ipv4/conf/*/forwarding /proc/sys/net/ipv4/conf/*/route_localnet; do echo 0 >"$setting"; done
[ "$init" != systemd ] || exec sh /etc/lab/systemd.sh </dev/null
exec env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root USER=root LANG=C.UTF-8 \
  sh /etc/lab/init.sh </dev/null
