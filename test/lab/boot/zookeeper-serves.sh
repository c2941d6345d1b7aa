#!/bin/bash
# zookeeper-serves HOST:PORT… : exits with 0 as soon as one of these servers serves, and with 1 if none does.
# Hosts call it in a loop while they boot. It sleeps after each probe to leave the CPU to the starting servers.
ask='exec 3<>"/dev/tcp/$0" && printf srvr >&3 && grep -q ^Mode: <&3'
for server; do
  timeout 1 bash -c "$ask" "${server/://}" 2>/dev/null && exit
  sleep 0.3
done
exit 1
