/** Encodes a znode as a record of a snapshot. `znode.ts` has the layout. */
import { resolvePzxid, type PartialStat } from "./data-tree";
import { ZNODE_TAIL_BYTES, ZnodeView } from "./znode";

/** Returns a view of a new record. Missing fields of the stat are zero. */
export function encodeZnode(
  { path, data, aclKey }: Pick<ZnodeView, "path" | "data" | "aclKey">,
  stat: PartialStat = {},
): ZnodeView {
  const pathBytes = Buffer.byteLength(path);
  const record = Buffer.allocUnsafe(8 + pathBytes + (data?.length ?? 0) + ZNODE_TAIL_BYTES);
  let offset = record.writeInt32BE(pathBytes);
  offset += record.write(path, offset);
  offset = record.writeInt32BE(data?.length ?? -1, offset);
  offset += data?.copy(record, offset) ?? 0;
  for (const long of [BigInt(aclKey), stat.czxid, stat.mzxid, stat.ctime, stat.mtime])
    offset = record.writeBigInt64BE(long ?? 0n, offset);
  for (const int of [stat.version, stat.cversion, stat.aversion])
    offset = record.writeInt32BE(int ?? 0, offset);
  for (const long of [stat.ephemeralOwner, resolvePzxid(stat)])
    offset = record.writeBigInt64BE(long ?? 0n, offset);
  const view = new ZnodeView();
  view.moveTo(record, 0);
  return view;
}
