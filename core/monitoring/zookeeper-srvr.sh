#!/bin/bash
# Asks a ZooKeeper server for srvr and writes its numbers to a file for the node exporter's textfile collector.
# Usage: zookeeper-srvr.sh ADDRESS PORT FOLDER
# Replaces FOLDER/zookeeper-srvr.prom. If the server does not answer, that file has only "zookeeper_srvr_up 0".
set -eu
address=$1 port=$2 folder=$3

# After a migration, this host may forward its client port to the other ensemble. The local server is then reached only
# at this reserved loopback address.
if [[ -e /var/lib/pulumi-zookeeper/forward-$port/on ]]; then
  address=127.80.90.75
fi

# The functions enter_dir and enter_scratch come from pulumi-zookeeper's library safe-paths.sh. When this script is generated
# for installation, the text of that library is inserted here, so the installed script needs no other file.
. ../host/safe-paths.sh

# Root runs this script, but FOLDER belongs to the exporter's user, who could swap a new file there for a link. So the file is
# written in a subdirectory that only root can access, and is then moved up into FOLDER.
scratch=.zookeeper-srvr.$$.$RANDOM
new_file=metrics
# Change to FOLDER without following that user's links. Then create the private subdirectory, and change to it.
enter_dir "$folder"
enter_scratch "$scratch"
trap 'rm -f "$new_file"; cd -P .. && rmdir "$scratch"' EXIT

# The answer has lines such as "Connections: 3", "Zxid: 0x100000002" and "Node count: 5".
answer=$(timeout 5 bash --norc -c 'exec 3<>"/dev/tcp/$0/$1" && printf srvr >&3 && cat <&3' "$address" "$port" 2>/dev/null) || true
connections=$(sed -n 's/^Connections: \([0-9][0-9]*\).*/\1/p' <<<"$answer")
zxid=$(sed -n 's/^Zxid: 0x\([0-9a-f][0-9a-f]*\).*/\1/p' <<<"$answer")
znodes=$(sed -n 's/^Node count: \([0-9][0-9]*\).*/\1/p' <<<"$answer")

# The connections include that of this script. The upper 32 bits of a zxid are the epoch, and the lower 32 a counter.
if [[ $connections && $zxid && $znodes ]]; then
  cat >"$new_file" <<END
zookeeper_srvr_up 1
zookeeper_srvr_clients $((connections - 1))
zookeeper_srvr_znodes $znodes
zookeeper_srvr_zxid_epoch $((16#$zxid >> 32))
zookeeper_srvr_zxid_counter $((16#$zxid & 16#ffffffff))
END
elif [[ $answer ]]; then
  # The server runs without a quorum, and has closed its clients' connections.
  printf '%s\n' "zookeeper_srvr_up 0" "zookeeper_srvr_clients 0" >"$new_file"
else
  echo "zookeeper_srvr_up 0" >"$new_file"
fi
chmod 0644 "$new_file"
mv -fT "$new_file" "../zookeeper-srvr.prom"
