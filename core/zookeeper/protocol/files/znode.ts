/**
 * One znode in a snapshot, and its kind, which its ephemeralOwner shows.
 *
 *     node = ustring path · buffer data · long acl · stat
 *     stat = czxid, mzxid, ctime, mtime: long · version, cversion, aversion: int · ephemeralOwner, pzxid: long
 *
 * (`DataNode.serialize`, `StatPersisted`.) One {@link ZnodeView} serves a whole snapshot. It moves from record to
 * record and decodes only the fields that are read. Otherwise, with 300 000 records of ten 64-bit fields each, most of
 * the time would go into allocation.
 */

/** Bytes after the data: the ACL key and the stat. */
export const ZNODE_TAIL_BYTES = 68;

/** A znode's stat, as ZooKeeper stores it. cversion is the internal counter, which counts only creates. */
export interface StatPersisted {
  readonly czxid: bigint;
  readonly mzxid: bigint;
  readonly ctime: bigint;
  readonly mtime: bigint;
  readonly version: number;
  readonly cversion: number;
  readonly aversion: number;
  readonly ephemeralOwner: bigint;
  readonly pzxid: bigint;
}

/**
 * - `ttl`: needs `zookeeper.extendedTypesEnabled=true`.
 * - `ttl353`: a TTL node in the layout of 3.5.3, which also needs `zookeeper.emulate353TTLNodes=true`.
 */
export type ZnodeKind = "persistent" | "ephemeral" | "container" | "ttl" | "ttl353";

/** A reusable view of one znode record, valid only during the visitor call that receives it. */
export class ZnodeView {
  /** The bytes that hold the record, from {@link start} to {@link end}. */
  buffer: Buffer = Buffer.alloc(0);
  start = 0;
  pathEnd = 0;
  /** Where the data starts; equal to {@link dataEnd} for empty and for null data. */
  dataStart = 0;
  dataEnd = 0;
  end = 0;

  /** Moves to the record that begins at `start`. All of it must be in the buffer. */
  moveTo(buffer: Buffer, start: number): void {
    this.buffer = buffer;
    this.start = start;
    this.pathEnd = start + 4 + buffer.readInt32BE(start);
    this.dataStart = this.pathEnd + 4;
    this.dataEnd = this.dataStart + Math.max(0, buffer.readInt32BE(this.pathEnd));
    this.end = this.dataEnd + ZNODE_TAIL_BYTES;
  }

  /** The znode's path. The root is `""`. */
  get path(): string {
    return this.buffer.toString("utf8", this.start + 4, this.pathEnd);
  }

  /** The encoded path, as a view into the buffer rather than a copy. */
  get pathBytes(): Buffer {
    return this.buffer.subarray(this.start + 4, this.pathEnd);
  }

  /** The size of the encoded path in bytes. */
  get pathLength(): number {
    return this.pathEnd - this.start - 4;
  }

  /** The data, as a view into the buffer rather than a copy. The file distinguishes null from empty data. */
  get data(): Buffer | null {
    if (this.buffer.readInt32BE(this.pathEnd) === -1) return null;
    return this.buffer.subarray(this.dataStart, this.dataEnd);
  }

  get dataBytes(): number {
    return this.dataEnd - this.dataStart;
  }

  /**
   * The key of the znode's ACL list, where −1 is the open ACL. Other keys count up from 1, so they fit into a number.
   */
  get aclKey(): number {
    return this.buffer.readInt32BE(this.dataEnd) * 0x1_0000_0000 + this.buffer.readUInt32BE(this.dataEnd + 4);
  }

  get kind(): ZnodeKind {
    const owner = this.dataEnd + 52;
    return classifyZnode(this.buffer.readInt32BE(owner), this.buffer.readInt32BE(owner + 4));
  }

  /** The time of the last change of the data, in milliseconds since 1970. Much cheaper than {@link stat}. */
  get mtimeMs(): number {
    const at = this.dataEnd + 32;
    return this.buffer.readInt32BE(at) * 0x1_0000_0000 + this.buffer.readUInt32BE(at + 4);
  }

  get stat(): StatPersisted {
    const at = this.dataEnd + 8;
    const long = (offset: number): bigint => this.buffer.readBigInt64BE(at + offset);
    const int = (offset: number): number => this.buffer.readInt32BE(at + offset);
    return {
      czxid: long(0),
      mzxid: long(8),
      ctime: long(16),
      mtime: long(24),
      version: int(32),
      cversion: int(36),
      aversion: int(40),
      ephemeralOwner: long(44),
      pzxid: long(52),
    };
  }
}

/**
 * The kind of a node, from both halves of its ephemeralOwner (`EphemeralType`, `EphemeralTypeEmulate353`).
 *
 * A server needs a flag to read TTLs, because their marks (0xff, or 0x80 in 3.5.3) overlap with session ids, which
 * start with the server's id. We need no flag, because bits 40 to 55 differ: they are zero in every TTL below 34 years,
 * and hold the upper digits of the login time in a session id.
 */
export function classifyZnode(high: number, low: number): ZnodeKind {
  if (high === 0 && low === 0) return "persistent";
  if (high === -0x8000_0000 && low === 0) return "container";
  if ((high & 0x00ff_ff00) === 0) {
    if (high >>> 24 === 0xff) return "ttl";
    if (high >>> 24 === 0x80) return "ttl353";
  }
  return "ephemeral";
}

export function classifyEphemeralOwner(owner: bigint): ZnodeKind {
  return classifyZnode(Number(owner >> 32n), Number(BigInt.asIntN(32, owner)));
}
