/** What the logs of the ClickHouse servers say. They are read from outside, so this also works for a host that is off. */
import { appendFileSync, existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { MigrationError } from "../../core/engine/errors";
import { hostDir } from "./layout";
import { readText } from "./processes";

const LOG = "/var/log/clickhouse-server/clickhouse-server.log";
const ERROR_LOG = "/var/log/clickhouse-server/clickhouse-server.err.log";
const LINES_SHOWN = 12;

/** How often the host's server has started. */
export function startsOf(host: string): number {
  return readText(join(hostDir(host), "upper", LOG)).split("Ready for connections").length - 1;
}

/**
 * A server whose thread has crashed may answer for minutes, or be started again by its service. So only its log shows the
 * crash. Each line is reported only once, also to other processes: a crash fails one test, and not all that follow.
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
 * Runs `wipe`, which removes logs.
 * @throws MigrationError afterwards, if those logs had a new crash
 */
export async function reportingCrashes(wipe: () => Promise<void>): Promise<void> {
  const crashes = newCrashes();
  await wipe();
  if (crashes) throw crashes;
}
