/**
 * Metrics for a ZooKeeper without a metrics port (3.4, 3.5). A script on the host asks the server for `srvr`, and
 * writes the answer to a file that the host's node exporter reads.
 *
 * - `srvr` is the only word that every version answers without a whitelist.
 * - It also counts the connection of the script (seen on 3.4.14 and 3.6.3), so one is subtracted.
 * - The zxid is split in two. As one number it would be above 2^53, where Prometheus' floats miss single writes.
 * - If the server does not answer, the file has only `zookeeper_srvr_up 0`. Old numbers would look as if it were
 *   running. A server that answers without a quorum adds `zookeeper_srvr_clients 0`.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { readShellText } from "../host/script";

/** The directory that Debian's node exporter reads. */
export const TEXTFILE_DIRECTORY = "/var/lib/prometheus/node-exporter";

/**
 * The script uses Bash, which can open a TCP connection without extra packages. It takes an address, a port and a
 * directory.
 */
export function renderTextfileScript(): string {
  // Users read and install this script, so its own comments are kept.
  const text = readFileSync(join(__dirname, "zookeeper-srvr.sh"), "utf8");
  // The installed script must stand alone, so the line that sources a library is replaced with the library.
  return text.replace(/^\. (\S+)$/m, (_, library: string) => readShellText(join(__dirname, library)));
}

/** A line for /etc/cron.d. It runs once a minute, the shortest interval that cron has. The alerts allow for that. */
export function renderTextfileCronLine(address: string, clientPort: number): string {
  return `* * * * * root /usr/local/bin/zookeeper-srvr.sh ${address} ${clientPort} ${TEXTFILE_DIRECTORY}\n`;
}
