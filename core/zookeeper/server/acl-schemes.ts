/** Finds out which ACL schemes a server's data may use, in a time that does not grow with the number of znodes. */
import { parseFileZxid } from "../protocol/files/file-name";
import type { Bytes } from "../protocol/files/jute-stream";
import { readSnapshotHead } from "../protocol/files/snapshot";
import { parseAclSchemes } from "../protocol/files/tree-summary";
import { listTxnChanges } from "../protocol/files/txn";
import { decompressSnapshot } from "../protocol/files/unpack";
import { getDataFilePath } from "./data/data-directory";
import type { Server } from "./ensemble";
import { walkServerLogs } from "./server-logs";
import { findNewestCompleteSnapshot } from "./server-snapshots";

/**
 * Reads the ACL table at the head of the newest snapshot, and the logs after that snapshot. A scheme that is no longer
 * in use is therefore included until the next snapshot.
 *
 * @returns undefined if a log is corrupt
 * @throws BrokenFileError if the snapshot's head or a transaction cannot be decoded
 */
export async function readAclSchemes(server: Server): Promise<ReadonlySet<string> | undefined> {
  const { schemes, after } = await readSnapshotAclSchemes(server);
  const addSchemes = (list: Buffer) => parseAclSchemes(list).forEach((scheme) => schemes.add(scheme));

  const isIntact = await walkServerLogs(server, { after }, (txn, file) => {
    for (const change of listTxnChanges(file, txn)) if ("acl" in change) addSchemes(change.acl);
  });
  return isIntact ? schemes : undefined;
}

/**
 * Reads the ACL table at the head of the newest complete snapshot. Its znodes can have no other schemes.
 * @returns also the zxid in the snapshot's name, or 0 if there is no snapshot
 * @throws BrokenFileError if the head cannot be decoded
 */
export async function readSnapshotAclSchemes(
  server: Server,
): Promise<{ schemes: Set<string>; after: bigint }> {
  const schemes = new Set<string>();
  const name = (await findNewestCompleteSnapshot(server))?.name;
  if (name === undefined) return { schemes, after: 0n };
  const bytes = (await server.host.readStream(getDataFilePath(server.ensemble.dataDir, name))) as Bytes;
  await readSnapshotHead(name, decompressSnapshot(name, bytes), {
    onAcl: (_key, list) => parseAclSchemes(list).forEach((scheme) => schemes.add(scheme)),
  });
  return { schemes, after: parseFileZxid(name) };
}
