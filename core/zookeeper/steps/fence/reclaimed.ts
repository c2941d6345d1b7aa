/**
 * Recognizes a server that its owner has taken back. An existing target was installed by somebody else, and a move only
 * borrows it, so that owner may have reset it while a move or a standby was unfinished. Undo steps ask here first.
 */
import { pathExists } from "../../../host/exists";
import { readForeignZnodes } from "../../observation/foreign-znodes";
import { getStartBlockingTxnLogPath } from "../../server/disable";
import type { Server } from "../../server/ensemble";
import { isPortClosed } from "../../server/port-rule";
import type { StepContext } from "../definition/define-step";
import { hasReplicatedCopy, hasSnapshotSince } from "../seed/held-copy";
import { seed } from "../seed/seed";

/**
 * Whether the server must be treated as its owner's again, because nothing proves that its files are the move's. An
 * undo must then neither stop the server nor touch its files. The undo skips such a server instead of failing, because
 * the source may not serve again until the undo has finished.
 */
export function isReclaimed(
  server: Server,
  { resultIfAny }: Pick<StepContext<unknown>, "resultIfAny">,
): Promise<boolean> {
  return isReclaimedSinceSeed(server, resultIfAny(seed)?.name);
}

/** Like {@link isReclaimed}, outside a step. @param seedName undefined until the seed has been distributed */
export async function isReclaimedSinceSeed(server: Server, seedName: string | undefined): Promise<boolean> {
  // Only an existing target has another owner, and only it has a profile, which is its discovered release and settings.
  if (!server.ensemble.profile) return false;
  return !(await hasFilesOfMove(server, seedName));
}

/** Looks for one of three proofs that the server's files are still those of the move. */
async function hasFilesOfMove(server: Server, seedName: string | undefined): Promise<boolean> {
  // 1. The move's marker is still among the files.
  if (await hasStartBlockingLog(server)) return true;

  // 2. The server has the seed's own file, or a snapshot in the much later epoch that only a replicating server reaches.
  if (seedName !== undefined && (await hasReplicatedCopy(server, seedName))) return true;

  // 3. No client can have used the server, and it holds nothing that could be its owner's.
  return (await isShutOffFromClients(server)) && (await holdsCopyOrNothing(server, seedName));
}

/**
 * The move keeps an invalid transaction log in `version-2` until it opens the server to clients. An owner who has reset the server
 * has removed that file with the rest.
 */
function hasStartBlockingLog({ host, ensemble }: Server): Promise<boolean> {
  return pathExists(host, getStartBlockingTxnLogPath(ensemble.dataLogDir));
}

/** Whether the server still cannot start, because the move has renamed its `myid`, or is still behind the move's firewall rule. */
async function isShutOffFromClients(server: Server): Promise<boolean> {
  return (await server.isDisabled()) || (await isPortClosed(server.endpoint));
}

/**
 * Whether the server has a snapshot that is at least as new as the seed, or has no znodes at all. On an open server, such a
 * snapshot could be of the owner's tree. On a server that is shut off, it is the copy, received again from the leader.
 */
async function holdsCopyOrNothing(server: Server, seedName: string | undefined): Promise<boolean> {
  if (seedName !== undefined && (await hasSnapshotSince(server, seedName))) return true;
  return isKnownToBeEmpty(server);
}

async function isKnownToBeEmpty({ host, ensemble }: Server): Promise<boolean> {
  const ignoredTrees: never[] = [];
  // The result is undefined if a corrupt file may hide znodes.
  const znodes = await readForeignZnodes(host, ensemble, ignoredTrees);
  return znodes !== undefined && znodes.length === 0;
}
