/**
 * Inspects the ClickHouse servers' logs. The files are read directly from the hosts' disks, so this also works for a
 * host that is off.
 */
import { appendFileSync, existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import { hostDir } from "./layout";
import { readText } from "./processes";

const LOG = "/var/log/clickhouse-server/clickhouse-server.log";
const ERROR_LOG = "/var/log/clickhouse-server/clickhouse-server.err.log";
const LINES_SHOWN = 12;

export function startsOf(host: string): number {
  return readText(join(hostDir(host), "upper", LOG)).split("Ready for connections").length - 1;
}

/**
 * Finds crashes in the error logs. Only the log reveals a crash, because the server may keep answering for minutes or
 * be restarted by its service. Each line is reported once across all processes, so that a crash fails only one test.
 * @returns an error with the new `<Fatal>` lines, or undefined if there are none
 */
export function newCrashes(): MigrationError | undefined {
  const hosts = existsSync(hostDir("")) ? readdirSync(hostDir("")) : [];
  const found = hosts.flatMap((host) => {
    const reportedFile = join(hostDir(host), "reported-crashes");
    const reported = readText(reportedFile);
    const lines = readText(join(hostDir(host), "upper", ERROR_LOG))
      .split("\n")
      .filter((line) => line.includes("<Fatal>") && !reported.includes(line));
    if (lines.length === 0) return [];
    appendFileSync(reportedFile, `${lines.join("\n")}\n`);
    return [`${host}: ClickHouse has crashed. From ${ERROR_LOG}:`, ...lines.slice(0, LINES_SHOWN)];
  });
  return found.length === 0 ? undefined : new MigrationError("lab-clickhouse-crashed", found.join("\n"));
}

/**
 * Runs `wipe`, which deletes the hosts' logs, after checking the logs for crashes.
 * @throws MigrationError after the wipe, if the logs showed an unreported crash
 */
export async function reportingCrashes(wipe: () => Promise<void>): Promise<void> {
  const crashes = newCrashes();
  await wipe();
  if (crashes) throw crashes;
}
