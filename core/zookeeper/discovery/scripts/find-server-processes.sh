#!/bin/sh
# Prints the processes that listen on a server's port: on the host, and in containers that have $data_dir mounted.
. ../servers.sh
. ../../../host/print-processes.sh
: "${port?}" "${data_dir?}"

find_servers "$port" "$data_dir" || exit 1
print_listeners "$listeners"
