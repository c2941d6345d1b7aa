/**
 * Metrics for a ZooKeeper without a metrics port (3.4, 3.5). A script on the host asks the server for `srvr`, and
 * writes the answer to a file that the host's node exporter reads.
 *
 * - `srvr` is the only word that every version answers without a whitelist.
 * - It also counts the connection of the script (seen on 3.4.14 and 3.6.3), so one is subtracted.
 * - The zxid is split in two. As one number it would be above 2^53, where Prometheus' floats miss single writes.
 * - If the server does not answer, the file has only `zookeeper_srvr_up 0`. Old numbers would look as if it were
 *   running.
 */
import { SAFE_PATHS } from "../host/safe-paths";

/** Folder that Debian's node exporter reads. */
export const TEXTFILE_FOLDER = "/var/lib/prometheus/node-exporter";
/** The file's name. */
export const TEXTFILE = "zookeeper-srvr.prom";

/** Written in Bash, which can open a connection without another package. Arguments: address, port, folder. */
export function textfileScript(): string {
  return `#!/bin/bash
# Asks a ZooKeeper server for srvr and writes its numbers to a file for the node exporter's textfile collector.
# Usage: zookeeper-srvr.sh ADDRESS PORT FOLDER
set -eu
address=$1 port=$2 folder=$3

# Root runs this in a folder of the exporter's user, so the file is prepared where that user cannot swap it for a link.
${SAFE_PATHS}
scratch=.zookeeper-srvr.$$.$RANDOM fresh=metrics
enter_dir "$folder"
enter_scratch "$scratch"
trap 'rm -f "$fresh"; cd -P .. && rmdir "$scratch"' EXIT

answer=$(timeout 5 bash --norc -c 'exec 3<>"/dev/tcp/$0/$1" && printf srvr >&3 && cat <&3' "$address" "$port" 2>/dev/null) || true
connections=$(sed -n 's/^Connections: \\([0-9][0-9]*\\).*/\\1/p' <<<"$answer")
zxid=$(sed -n 's/^Zxid: 0x\\([0-9a-f][0-9a-f]*\\).*/\\1/p' <<<"$answer")
znodes=$(sed -n 's/^Node count: \\([0-9][0-9]*\\).*/\\1/p' <<<"$answer")

if [[ $connections && $zxid && $znodes ]]; then
  cat >"$fresh" <<END
zookeeper_srvr_up 1
zookeeper_srvr_clients $((connections - 1))
zookeeper_srvr_znodes $znodes
zookeeper_srvr_zxid_epoch $((16#$zxid >> 32))
zookeeper_srvr_zxid_counter $((16#$zxid & 16#ffffffff))
END
else
  echo "zookeeper_srvr_up 0" >"$fresh"
fi
chmod 0644 "$fresh"
mv -fT "$fresh" "../${TEXTFILE}"
`;
}

/** A line for /etc/cron.d. It runs once a minute, the shortest interval that cron has. The alerts allow for that. */
export function textfileCron(address: string, clientPort: number): string {
  return `* * * * * root /usr/local/bin/zookeeper-srvr.sh ${address} ${clientPort} ${TEXTFILE_FOLDER}\n`;
}
