#!/bin/bash
# Controls the lab's load generator, standing in for a user's own pause and resume commands:
# writers pause|resume|repoint CONNECT|follow XML_FILE|status|stop
# `follow` resumes the writers on the ensemble that the file names now, like jobs that share ClickHouse's configuration.
# Exits with 1 if the load refuses, or if no load runs.
give() {
  exec 3<>/dev/tcp/@BRIDGE_ADDRESS@/7711 || exit 1
  printf '%s\n' "$*" >&3
  read -r -t 60 verdict said <&3
  exec 3>&-
  echo "${said:-no answer}"
  [ "$verdict" = ok ]
}
# Prints the servers in the file's <zookeeper-servers> or <zookeeper> element as HOST:PORT,…
servers() {
  tr -d ' \t\n\r' <"$1" | sed -E 's,.*<zookeeper(-servers)?>,,; s,</zookeeper(-servers)?>.*,,' |
    grep -oE '<host>[^<]*</host><port>[^<]*</port>' | sed -E 's,<host>(.*)</host><port>(.*)</port>,\1:\2,' | paste -sd,
}
if [ "$1" = follow ]; then give repoint "$(servers "$2")" && give resume; else give "$@"; fi
