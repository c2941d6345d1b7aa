/**
 * Runs scripts that only read, in a shell that waits on the host for them (`read-shell.ts`). A channel of its own would cost each
 * script two round trips, a login shell and sudo. The shell belongs to the SSH connection, and so passes through the connection
 * pool to the next operation.
 *
 * A shell runs its reads in sequence, so one bad read holds up those behind it. Reads change nothing, so this file may simply run
 * them again in another shell:
 *
 * - If a read stalls, as on a disk that hangs, the reads behind it are _duplicated_ in a temporary shell. They also stay in the
 *   first shell's queue, because a command that was sent cannot be taken back. The first answer counts.
 * - If a read fails, which ends its shell, the reads behind it start again from the beginning.
 */
import type { ExecContext } from "./exec-context";
import type { SshLink } from "./link";
import { ReadShell, type PendingRead, type Read, type ReadShellSupervisor } from "./read-shell";
import type { ReadResult } from "./result-reader";

/** The current shells of each connection, by whether they use sudo. */
const shellsByLink = new WeakMap<SshLink, Map<boolean, ReadShell>>();
const duplicatedReads = new WeakSet<PendingRead>();

const SUPERVISOR: ReadShellSupervisor = { onStall: duplicateReads, onFailure: failReadAndRestartOthers };

/** Runs a script that only reads, under the host lock if the context has one. Any exit code is returned. */
export async function runRead(context: ExecContext, read: Read): Promise<ReadResult> {
  await context.hostLock?.acquire();
  const link = await context.connection.open();
  return getUsableShell(link, context).run(context, read);
}

function getUsableShell(link: SshLink, context: ExecContext): ReadShell {
  const shellsBySudo = shellsByLink.get(link) ?? new Map<boolean, ReadShell>();
  shellsByLink.set(link, shellsBySudo);
  const currentShell = shellsBySudo.get(context.sudo);
  if (currentShell?.isUsable()) return currentShell;

  currentShell?.retire();
  const newShell = new ReadShell(context, SUPERVISOR);
  shellsBySudo.set(context.sudo, newShell);
  return newShell;
}

function duplicateReads(waitingReads: readonly PendingRead[]): void {
  const reads = waitingReads.filter((read) => !duplicatedReads.has(read));
  const [firstRead] = reads;
  if (!firstRead) return;
  const temporaryShell = new ReadShell(firstRead.context, SUPERVISOR);
  for (const read of reads) {
    temporaryShell.run(read.context, read).then(read.resolve, read.reject);
    duplicatedReads.add(read);
  }
  temporaryShell.retire();
}

/** A duplicated read is neither failed nor restarted, because its temporary shell will settle it. */
function failReadAndRestartOthers(
  failedRead: PendingRead,
  error: Error,
  waitingReads: readonly PendingRead[],
): void {
  if (!duplicatedReads.has(failedRead)) failedRead.reject(error);
  for (const read of waitingReads) {
    if (!duplicatedReads.has(read)) read.resolve(runRead(read.context, read));
  }
}
