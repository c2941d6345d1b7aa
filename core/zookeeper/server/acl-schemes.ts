/** Finds out which ACLs and ACL schemes a server's data may use, in a time that does not grow with the number of znodes. */
import { parseFileZxid } from "../protocol/files/file-name";
import type { Bytes } from "../protocol/files/jute-stream";
import { readSnapshotHead } from "../protocol/files/snapshot";
import { parseAclSchemes } from "../protocol/files/tree-summary";
import { listTxnChanges } from "../protocol/files/txn";
import { decompressSnapshot } from "../protocol/files/unpack";
import type { AclList } from "./acl-history";
import { getDataFilePath } from "./data/data-directory";
import type { Server } from "./ensemble";
import { walkServerLogs } from "./server-logs";
import { findNewestCompleteSnapshot } from "./server-snapshots";

/**
 * Reads the ACL table at the head of the newest snapshot, and the logs after that snapshot. An ACL that is no longer
 * in use is therefore included until the next snapshot.
 *
 * @returns undefined if a log is corrupt
 * @throws BrokenFileError if the snapshot's head or a transaction cannot be decoded
 */
export async function readAcls(server: Server): Promise<ReadonlySet<AclList> | undefined> {
  const { acls, after } = await readSnapshotAcls(server);
  const isIntact = await walkServerLogs(server, { after }, (txn, file) => {
    for (const change of listTxnChanges(file, txn))
      if ("acl" in change) acls.add(change.acl.toString("latin1"));
  });
  return isIntact ? acls : undefined;
}

/** Like {@link readAcls}, for their schemes. */
export async function readAclSchemes(server: Server): Promise<ReadonlySet<string> | undefined> {
  const acls = await readAcls(server);
  return acls && toSchemes(acls);
}

/**
 * Reads the ACL table at the head of the newest complete snapshot. Its znodes can have no other schemes.
 * @throws BrokenFileError if the head cannot be decoded
 */
export async function readSnapshotAclSchemes(server: Server): Promise<{ schemes: Set<string> }> {
  return { schemes: toSchemes((await readSnapshotAcls(server)).acls) };
}

/** @returns also the zxid in the snapshot's name, or 0 if there is no snapshot */
async function readSnapshotAcls(server: Server): Promise<{ acls: Set<AclList>; after: bigint }> {
  const acls = new Set<AclList>();
  const name = (await findNewestCompleteSnapshot(server))?.name;
  if (name === undefined) return { acls, after: 0n };
  const bytes = (await server.host.readStream(getDataFilePath(server.ensemble.dataDir, name))) as Bytes;
  await readSnapshotHead(name, decompressSnapshot(name, bytes), {
    onAcl: (_key, list) => acls.add(list.toString("latin1")),
  });
  return { acls, after: parseFileZxid(name) };
}

function toSchemes(acls: ReadonlySet<AclList>): Set<string> {
  return new Set(acls.values().flatMap((acl) => parseAclSchemes(Buffer.from(acl, "latin1"))));
}
