/**
 * Tells from the names of a server's snapshot files whether it still holds the seed, which is the snapshot that a move has
 * copied to it (`seed.ts`). The three tests go from the strictest to the weakest.
 */
import { parseFileZxid } from "../../protocol/files/file-name";
import { getEpoch } from "../../protocol/files/zxid-order";
import { listServerFiles } from "../../server/data/data-directory";
import type { Server } from "../../server/ensemble";
import { EPOCHS_AHEAD } from "./distribute";

/** Whether the server holds the seed's own file, as opposed to a snapshot that it has written or received since. */
export async function hasSeedFile(server: Server, seedName: string): Promise<boolean> {
  return (await listSnapshotZxids(server)).includes(parseFileZxid(seedName));
}

/**
 * Whether the server holds the seed, or a snapshot that it has derived from the seed while replicating in a live move.
 * Such a server starts `EPOCHS_AHEAD` epochs after the seed's. Servers that have lost all their files count their
 * epochs from zero again: they may overtake the seed's epoch, but never get that far.
 */
export async function hasReplicatedCopy(server: Server, seedName: string): Promise<boolean> {
  const seedZxid = parseFileZxid(seedName);
  return (await listSnapshotZxids(server)).some(
    (zxid) => zxid === seedZxid || getEpoch(zxid) >= getEpoch(seedZxid) + EPOCHS_AHEAD,
  );
}

/**
 * Whether the server holds the seed or any later snapshot. If not, it has lost the copy. If so, that is no proof of the
 * copy, because the later snapshot may be of another tree.
 */
export async function hasSeedOrNewerSnapshot(server: Server, seedName: string): Promise<boolean> {
  return (await listSnapshotZxids(server)).some((zxid) => zxid >= parseFileZxid(seedName));
}

async function listSnapshotZxids({ host, ensemble }: Server): Promise<bigint[]> {
  const { snapshots } = await listServerFiles(host, ensemble);
  return snapshots.map(({ name }) => parseFileZxid(name));
}
