/**
 * The parts of a znode that go into the digest of its tree (`DigestCalculator`, version 2): the CRC-32 of
 * path ‖ data ‖ czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeralOwner.
 *
 * The CRC is computed in two parts. If only the stat of a znode changes, its data is not needed again.
 */
import { crc32 } from "node:zlib";
import { continueCrc32 } from "./crc32";
import { resolvePzxid, type PartialStat } from "./data-tree";
import type { ZnodeView } from "./znode";

const DIGEST_STAT_BYTES = 60;
const PZXID_IN_STAT = 52;
const INTERNAL_PREFIX = Buffer.from("/zookeeper/");
/** The ACL with the key −1: one entry, all permissions, world:anyone. */
export const ENCODED_OPEN_ACL = Buffer.from("\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone", "latin1");

/** Continues the CRC of a znode's path and data over its complete stat. A missing field is zero. */
export function computeStatCrc(stat: PartialStat, contentCrc: number): number {
  const bytes = Buffer.allocUnsafe(DIGEST_STAT_BYTES);
  let offset = 0;
  for (const long of [stat.czxid, stat.mzxid, resolvePzxid(stat), stat.ctime, stat.mtime])
    offset = bytes.writeBigInt64BE(long ?? 0n, offset);
  for (const int of [stat.version, stat.cversion, stat.aversion])
    offset = bytes.writeInt32BE(int ?? 0, offset);
  bytes.writeBigInt64BE(stat.ephemeralOwner ?? 0n, offset);
  return crc32(bytes, contentCrc);
}

/** Computes both parts of a znode's digest straight from its record. */
export function computeZnodeCrc({ buffer, start, pathEnd, dataStart, dataEnd }: ZnodeView): number {
  const stat = dataEnd + 8;
  let crc = continueCrc32(0, buffer, start + 4, pathEnd);
  crc = continueCrc32(crc, buffer, dataStart, dataEnd);
  crc = continueCrc32(crc, buffer, stat, stat + 16);
  crc = continueCrc32(crc, buffer, stat + PZXID_IN_STAT, stat + PZXID_IN_STAT + 8);
  return continueCrc32(crc, buffer, stat + 16, stat + PZXID_IN_STAT) >>> 0;
}

export function hasAsciiPath({ buffer, start, pathEnd }: ZnodeView): boolean {
  for (let offset = start + 4; offset < pathEnd; offset++) if ((buffer[offset] ?? 0) >= 0x80) return false;
  return true;
}

/** Like {@link computeZnodeCrc}, for a JVM whose `String.getBytes` turns every other character than ASCII into `?`. */
export function computeAsciiZnodeCrc(node: ZnodeView): number {
  const path = Buffer.from(node.path.replace(/\P{ASCII}/gu, "?"));
  return computeStatCrc(node.stat, computeContentCrc(path, node.data));
}

/** The CRC of path and data, the first part of the digest. Null data counts as empty. */
export function computeContentCrc(path: Buffer, data: Buffer | null): number {
  const crc = crc32(path);
  return data && data.length > 0 ? crc32(data, crc) : crc;
}

/**
 * Whether the path in `bytes[start, end)` is below /zookeeper/. Each ensemble writes these znodes itself, so digests
 * exclude them.
 */
export function isInternalZnode(bytes: Buffer, start = 0, end = bytes.length): boolean {
  if (end - start <= INTERNAL_PREFIX.length) return false;
  for (let index = 0; index < INTERNAL_PREFIX.length; index++)
    if (bytes[start + index] !== INTERNAL_PREFIX[index]) return false;
  return true;
}
