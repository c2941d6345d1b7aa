/**
 * Inspects the ClickHouse servers' logs. The files are read directly from the hosts' disks, so this also works for a
 * host that is off.
 */
import { appendFileSync, existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import { getHostDir } from "./layout";
import { readTextOrEmpty } from "./processes";

const LOG = "/var/log/clickhouse-server/clickhouse-server.log";
const ERROR_LOG = "/var/log/clickhouse-server/clickhouse-server.err.log";
const MAX_CRASH_LINES = 12;

export function countClickHouseStarts(host: string): number {
  return readTextOrEmpty(join(getHostDir(host), "upper", LOG)).split("Ready for connections").length - 1;
}

/**
 * Finds crashes in the error logs. Only the log reveals a crash, because the server may keep answering for minutes or
 * be restarted by its service. Each line is reported once across all processes, so that a crash fails only one test.
 * @returns an error with the new `<Fatal>` lines, or undefined if there are none
 */
export function collectNewCrashes(): MigrationError | undefined {
  const hosts = existsSync(getHostDir("")) ? readdirSync(getHostDir("")) : [];
  const found = hosts.flatMap((host) => {
    const reportedFile = join(getHostDir(host), "reported-crashes");
    const reported = readTextOrEmpty(reportedFile);
    const lines = readTextOrEmpty(join(getHostDir(host), "upper", ERROR_LOG))
      .split("\n")
      .filter((line) => line.includes("<Fatal>") && !reported.includes(line));
    if (lines.length === 0) return [];
    appendFileSync(reportedFile, `${lines.join("\n")}\n`);
    return [`${host}: ClickHouse has crashed. From ${ERROR_LOG}:`, ...lines.slice(0, MAX_CRASH_LINES)];
  });
  return found.length === 0 ? undefined : new MigrationError("lab-clickhouse-crashed", found.join("\n"));
}

/**
 * Runs `wipe`, which deletes the hosts' logs, after checking the logs for crashes.
 * @throws MigrationError after the wipe, if the logs showed an unreported crash
 */
export async function withCrashCheck(wipe: () => Promise<void>): Promise<void> {
  const crashes = collectNewCrashes();
  await wipe();
  if (crashes) throw crashes;
}
