#!/bin/sh
# Tries the kernel features that a lab needs. Everything that it creates disappears with its namespaces.
#
# usage: unshare --mount --net --pid --fork --mount-proc sh probe.sh
set -eu
ip link add bridge0 type bridge
ip link add veth0 type veth peer name veth1
mount -t tmpfs tmpfs /run
mkdir /run/upper /run/work /run/root
mount -t overlay overlay -o lowerdir=/usr:/opt,upperdir=/run/upper,workdir=/run/work /run/root
