#!/bin/sh
# Init of a lab host: starts sshd and whatever is enabled in /etc/lab/boot.d, then reaps processes until the power is
# cut. A script NAME in boot.d runs unless there is also a file NAME.disabled.
mkdir -p /var/log
/usr/sbin/sshd -D -e 2>>/var/log/sshd.log &
for service in /etc/lab/boot.d/*; do
  if [ -x "$service" ] && [ ! -e "$service.disabled" ]; then "$service" >>/var/log/boot.log 2>&1 & fi
done
while :; do
  sleep 1000000 &
  wait
done
