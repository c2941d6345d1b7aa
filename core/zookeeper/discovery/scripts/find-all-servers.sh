#!/bin/sh
# Prints every ZooKeeper server process on the host, with 0 in place of its port.
. ../servers.sh
. ../../../host/print-processes.sh

print_listeners 0 "$(list_zookeeper_pids)"
