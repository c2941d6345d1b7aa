/**
 * Ensures that only one background recovery (`recovery-process.ts`) works on a migration from this machine. That should be the
 * latest one, because it has the latest arguments and all of its time left.
 *
 * Each recovery writes its pid to a file beside the reports, and ends when it finds another pid there. The migration's lock
 * could not serve this purpose, because a recovery holds it only during an attempt, and not at all while the hosts are
 * unreachable.
 */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { resolveLocalPath } from "../../host/local-path";
import type { MigrationArgs } from "../inputs/args";
import { getMigrationId } from "../inputs/migration-id";

/** How often a recovery looks for a successor. It must end well within the three seconds that the successor waits for the lock. */
const PID_FILE_POLL_MS = 500;

/** Called by the recovery itself. Registers its own pid, and resolves with the pid of its successor, if one ever registers. */
export async function awaitSuccessor(args: MigrationArgs): Promise<number> {
  // If the file cannot be written, it may still name a predecessor, so this never resolves.
  if (!(await registerRecoveryProcess(args, process.pid))) return new Promise(() => undefined);
  for (;;) {
    await sleep(PID_FILE_POLL_MS);
    const pid = await readRegisteredPid(args);
    if (pid !== undefined && pid !== process.pid) return pid;
  }
}

/**
 * Names the migration's one background process, which makes any other end.
 * @returns false if the file cannot be written. That must not stop a recovery, which is safe beside another.
 */
export async function registerRecoveryProcess(args: MigrationArgs, pid: number): Promise<boolean> {
  const path = getPidFilePath(args);
  try {
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, String(pid), { mode: 0o600 });
    return true;
  } catch {
    return false;
  }
}

/** @returns undefined if the file is missing, unreadable, or being written */
async function readRegisteredPid(args: MigrationArgs): Promise<number | undefined> {
  const content = await readFile(getPidFilePath(args), "utf8").catch(() => "");
  return /^\d+$/.test(content) ? Number(content) : undefined;
}

export function getPidFilePath(args: MigrationArgs): string {
  return join(resolveLocalPath(args.reports), `.recovery-${getMigrationId(args)}.pid`);
}
