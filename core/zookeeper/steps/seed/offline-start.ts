/**
 * Compacts a staged set into one snapshot, by starting a ZooKeeper server offline on the set. The server loads the
 * snapshot, replays the logs and writes the result as a new snapshot before it serves anybody. We do this while the
 * donor serves. So if the newer version cannot load the set, we find out before the fence.
 *
 * In a rollback, this server runs beside one that serves. So it gets the lowest priority, and the kernel kills it
 * first if memory runs short. It listens only on loopback, at an address that nothing connects from, because a port
 * cannot be bound at an address where a connection uses it. We end it as soon as it serves. A minute later it would
 * begin to expire the sessions that it read, and delete their ephemerals.
 */
import { MigrationError } from "../../../engine/errors";
import type { Host } from "../../../host/contract";
import { freePort } from "../../../host/sockets";
import { parseFileName, showZxid } from "../../protocol/files/file-name";
import { SAFE_PATHS } from "../../../host/safe-paths";

export interface OfflineStart {
  /** Where the set was staged. */
  readonly folder: string;
  /** The unpacked release to start. */
  readonly home: string;
  readonly runAs: string;
  readonly maxHeap: string;
  readonly juteMaxBuffer: number;
  /** The set begins at the very first transaction and has no snapshot. */
  readonly trustEmpty: boolean;
  /** Lines of zoo.cfg. Without them, the server would delete znodes of the set. */
  readonly settings: readonly string[];
  /** The last transaction of the set: the snapshot must be of exactly this state. */
  readonly lastZxid: bigint;
}

const COMPACT_TIMEOUT_MS = 900_000;

/** @returns the name of the snapshot, see {@link compactedPath} */
export async function compactOffline(host: Host, options: OfflineStart): Promise<string> {
  // An interrupted run may have left its server running on the same files.
  await host.script(END_OFFLINE, [options.folder]);
  const port = await freePort(host, 20_000 + (process.pid % 20_000));
  // The folder belongs to the server's user from here on, so only that user writes to it.
  const asUser = ["runuser", "-u", options.runAs, "--"];
  await host.script(GIVE_TO_USER, [options.folder, options.runAs]);
  await host.run([...asUser, "sh", "-c", START_OFFLINE, "sh", ...argumentsOf(options, port)]);
  const { stdout: state } = await host.script(AWAIT_SNAPSHOT, [options.folder], {
    timeoutMs: COMPACT_TIMEOUT_MS,
  });
  await host.script(END_OFFLINE, [options.folder]);
  const name = await compactedSnapshot(host, options.folder, options.lastZxid);
  if (state.startsWith("compacted") && name) return name;
  const log = await host.run([...asUser, "sh", "-c", SHOW_ERRORS, "sh", options.folder]);
  throw new MigrationError(
    "compaction-failed",
    `${host.name}: the offline start did not compact the files up to zxid ${showZxid(options.lastZxid)}: ${log.stdout.trim()}`,
  );
}

/** The name of the snapshot of exactly `lastZxid`, if there is one. */
export async function compactedSnapshot(
  host: Host,
  folder: string,
  lastZxid: bigint,
): Promise<string | undefined> {
  const { stdout } = await host.script('find "$1/data/version-2" -type f -printf "%f\\n" 2>/dev/null; true', [
    folder,
  ]);
  return stdout
    .split("\n")
    .find((one) => parseFileName(one)?.kind === "snapshot" && parseFileName(one)?.zxid === lastZxid);
}

export function compactedPath(folder: string, name: string): string {
  return `${folder}/data/version-2/${name}`;
}

function argumentsOf(options: OfflineStart, port: number): string[] {
  return [
    options.folder,
    options.home,
    options.maxHeap,
    String(options.juteMaxBuffer),
    String(options.trustEmpty),
    String(port),
    options.settings.join("\n"),
  ];
}

/** For scripts: writes the files of log4j and logback into `$folder`. */
export const LOG_TO_CONSOLE = `
cat > "$folder/log4j.properties" <<EOF
log4j.rootLogger=INFO, CONSOLE
log4j.appender.CONSOLE=org.apache.log4j.ConsoleAppender
log4j.appender.CONSOLE.layout=org.apache.log4j.PatternLayout
log4j.appender.CONSOLE.layout.ConversionPattern=%d{ISO8601} %-5p %m%n
EOF
cat > "$folder/logback.xml" <<EOF
<configuration>
  <appender name="CONSOLE" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{ISO8601} %-5p %m%n</pattern></encoder>
  </appender>
  <root level="INFO"><appender-ref ref="CONSOLE" /></root>
</configuration>
EOF`;

/**
 * $1 folder $2 home $3 heap $4 jute.maxbuffer $5 trust an empty start $6 port $7 settings. The log shows when
 * the snapshot is written. With the C1 compiler alone, such a short run takes a third less time. Digests are off: if a
 * JVM with another charset wrote the logs, the digests in them would not match, and nobody reads them here. The jars
 * are sorted by name. With `-cp "lib/*"`, their order would depend on the file system.
 */
const START_OFFLINE = `
set -e
folder=$1 home=$2
cd "$folder"
cat > "$folder/fold.cfg" <<EOF
tickTime=3000
clientPort=$6
clientPortAddress=127.90.0.1
dataDir=$folder/data
dataLogDir=$folder/log
admin.enableServer=false
digest.enabled=false
$7
EOF
${LOG_TO_CONSOLE}
rm -f "$folder/fold.log" "$folder/fold.ended"
( sh -c 'echo $$ > "$1/fold.pid"; echo 1000 > /proc/$$/oom_score_adj
  jars=$(printf %s: "$0"/lib/*.jar)
  exec nice -n 19 java -Xmx"$2" -XX:+UseParallelGC -XX:TieredStopAtLevel=1 -Xshare:auto \\
  -Djute.maxbuffer="$3" -Dzookeeper.snapshot.trust.empty="$4" -Dzookeeper.jmx.log4j.disable=true \\
  -Dlog4j.configuration="file:$1/log4j.properties" -Dlogback.configurationFile="$1/logback.xml" -cp "\${jars%:}" \\
  org.apache.zookeeper.server.ZooKeeperServerMain "$1/fold.cfg"' \\
  "$home" "$folder" "$3" "$4" "$5" > "$folder/fold.log" 2>&1 < /dev/null || true; : > "$folder/fold.ended"
) > /dev/null 2>&1 < /dev/null &`;

/** $1 folder $2 user. On a second attempt the folder is the user's already, and root must not walk it. */
const GIVE_TO_USER = `
${SAFE_PATHS}
enter_dir "$1"
[ "$(stat -c %u .)" != 0 ] || chown -hR "$2:" .`;

/** $1 folder. */
const SHOW_ERRORS = 'grep -E "ERROR|Exception|Error" "$1/fold.log" | head -n 5; tail -n 3 "$1/fold.log"';

/** Ends our server if it still runs, and waits until it is gone. $1 folder. */
export const END_OFFLINE = `
${SAFE_PATHS}
if [ -s "$1/fold.pid" ]; then
  pid=$(cat "$1/fold.pid")
  tr '\\0' '\\n' < "/proc/$pid/cmdline" 2>/dev/null | grep -qx "$1/fold.cfg" && kill -9 "$pid"
  while [ -d "/proc/$pid" ] && grep -q fold.cfg "/proc/$pid/cmdline"; do sleep 0.02; done
  remove_path "$1/fold.pid"
fi
true`;

/** $1 folder. Prints `compacted` once the server has written its snapshot, or `ended` when it gave up. */
const AWAIT_SNAPSHOT = `
until grep -q "Snapshot taken in" "$1/fold.log" 2>/dev/null; do
  [ ! -e "$1/fold.ended" ] || { echo ended; exit; }
  sleep 0.05
done
echo compacted`;
