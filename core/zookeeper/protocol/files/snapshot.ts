/**
 * Reads a ZooKeeper snapshot once, from start to end, without holding it in memory.
 *
 *     snapshot = "ZKSN" · int 2 · long dbid · int n, n × {long id, int timeout}
 *              · int n, n × {long key, acls} · znode … · ustring "/" · seal
 *              [ long zxid · int digestVersion · long digest · seal ]      from 3.6 on, with digest.enabled
 *              [ long lastProcessedZxid · seal ]                           from 3.9 on
 *     acls     = int n, n × {int perms, ustring scheme, ustring id}
 *     seal     = long Adler-32 of everything before it · ustring "/"
 *
 * (`FileSnap`, `SnapStream`, `DataTree.serialize`.) Visitors are called before the seal is checked. Do not trust what
 * they have collected until the walk has ended without an error.
 */
import { BrokenFileError } from "./broken-file";
import { drainGenerator } from "./drain";
import { JuteStream, type Bytes } from "./jute-stream";
import { ZNODE_TAIL_BYTES, ZnodeView } from "./znode";

/** Called in the order of the file. Buffers and views are valid during the call only. */
export interface SnapshotVisitor {
  /** Called once, before the first session. */
  onSessionCount?(sessions: number): void;
  onSession?(id: bigint, timeoutMs: number): void;
  /** Called once, before the first ACL list. */
  onAclCount?(lists: number): void;
  /** `list` is the encoded ACL list without its key, and `record` includes the key. */
  onAcl?(key: number, list: Buffer, record: Buffer): void;
  onNode?(node: ZnodeView): void;
}

/** The trailer that follows the tree in a snapshot. */
export interface SnapshotSeal {
  /** Bytes up to the end of the tree's own seal. A file that is cut there is a snapshot that every version loads. */
  readonly treeBytes: number;
  /**
   * The server's digest of the tree at `zxid`, if the server wrote a digest. A zxid of 0 means that no digest was
   * known.
   */
  readonly treeDigest?: { readonly zxid: bigint; readonly version: number; readonly digest: bigint };
}

export type SnapshotVerdict =
  | { readonly complete: true; readonly seal: SnapshotSeal }
  | { readonly complete: false; readonly broken: BrokenFileError };

/** The last bytes of every complete, uncompressed snapshot. */
export const SNAPSHOT_END_MARK = Buffer.from("\0\0\0\x01/", "latin1");

const MAGIC = Buffer.from("ZKSN");
const VERSION = 2;
const SEAL_BYTES = 13;
const ZXID_BYTES = 8;
const DIGEST_BYTES = 20;

/**
 * Reads a whole, uncompressed snapshot.
 * @throws BrokenFileError if the file ends early, fails a checksum or cannot be decoded
 */
export async function readSnapshot(
  file: string,
  bytes: Bytes,
  visitor: SnapshotVisitor,
): Promise<SnapshotSeal> {
  return drainGenerator(walkSnapshot(file, bytes, visitor));
}

/** Checks whether a server would accept this snapshot: every section has its seal, and every Adler-32 matches. */
export async function validateSnapshot(
  file: string,
  bytes: Bytes,
  visitor: SnapshotVisitor = {},
): Promise<SnapshotVerdict> {
  try {
    return { complete: true, seal: await readSnapshot(file, bytes, visitor) };
  } catch (error) {
    if (error instanceof BrokenFileError) return { complete: false, broken: error };
    throw error;
  }
}

/** Like {@link readSnapshot}, but yields before it waits for input, so that the caller sets the pace. */
export async function* walkSnapshot(
  file: string,
  bytes: Bytes,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, SnapshotSeal, void> {
  const reader = new JuteStream(file, bytes);
  try {
    await readHeader(reader);
    yield* walkTree(reader, visitor);
    return await readSnapshotTrailer(reader);
  } finally {
    await reader.close();
  }
}

/** Reads sessions, ACLs and znodes, up to the final "/". A leader sends the same to a server without data. */
export async function* walkTree(
  reader: JuteStream,
  visitor: SnapshotVisitor,
): AsyncGenerator<void, void, void> {
  await readSessions(reader, visitor);
  await readAcls(reader, visitor);
  yield* readNodes(reader, visitor);
}

/**
 * The sessions in a snapshot, in the order of the file. Reads only the head of the file.
 * @throws BrokenFileError if the head is damaged
 */
export async function readSessionIds(file: string, bytes: Bytes): Promise<bigint[]> {
  const sessions: bigint[] = [];
  await readSnapshotHead(file, bytes, { onSession: (id) => sessions.push(id) });
  return sessions;
}

/**
 * Visits the sessions and, if the visitor asks for them, the ACL lists. Stops before the znodes, so no seal is checked.
 * @throws BrokenFileError if the head is damaged
 */
export async function readSnapshotHead(
  file: string,
  bytes: Bytes,
  visitor: Pick<SnapshotVisitor, "onSession" | "onAcl">,
): Promise<void> {
  const reader = new JuteStream(file, bytes);
  try {
    await readHeader(reader);
    await readSessions(reader, visitor);
    if (visitor.onAcl) await readAcls(reader, visitor);
  } finally {
    await reader.close();
  }
}

async function readHeader(reader: JuteStream): Promise<void> {
  await reader.fill(16);
  const magic = reader.buffer.subarray(0, 4);
  if (magic.length === 4 && !magic.equals(MAGIC)) {
    throw reader.createError("bad-magic", {
      found: JSON.stringify(magic.toString("latin1")),
      expected: '"ZKSN"',
    });
  }
  await reader.requireBytes(16, "the file header");
  if (reader.int(4) !== VERSION)
    throw reader.createError("bad-structure", {
      found: `version ${reader.int(4)}`,
      expected: `${VERSION}`,
      offset: 4,
    });
  reader.skip(16);
}

async function readSessions(reader: JuteStream, visitor: SnapshotVisitor): Promise<void> {
  const sessions = await readCount(reader, "sessions");
  visitor.onSessionCount?.(sessions);
  for (let left = sessions; left > 0; left--) {
    if (!reader.hasBytes(12)) await reader.requireBytes(12, "a session");
    visitor.onSession?.(reader.long(), reader.int(8));
    reader.skip(12);
  }
}

async function readAcls(reader: JuteStream, visitor: SnapshotVisitor): Promise<void> {
  const lists = await readCount(reader, "ACL lists");
  visitor.onAclCount?.(lists);
  for (let left = lists; left > 0; left--) {
    const size = await measureAclRecordBytes(reader);
    const record = reader.buffer.subarray(reader.at, reader.at + size);
    visitor.onAcl?.(Number(record.readBigInt64BE()), record.subarray(8), record);
    reader.skip(size);
  }
}

/** Returns the size in bytes of the next ACL record (key and list), after waiting for the whole record to arrive. */
async function measureAclRecordBytes(reader: JuteStream): Promise<number> {
  await reader.requireBytes(12, "an ACL list");
  const entries = reader.int(8);
  if (entries < 0)
    throw reader.createError("bad-structure", {
      found: `an ACL list of ${entries} entries`,
      expected: "0 or more",
      offset: 8,
    });
  let size = 12;
  for (let left = entries; left > 0; left--) {
    size += 4;
    for (const description of ["an ACL's scheme", "an ACL's id"]) {
      await reader.requireBytes(size + 4, description);
      size += 4 + Math.max(0, reader.length(size, description));
    }
    await reader.requireBytes(size, "an ACL");
  }
  return size;
}

async function readCount(reader: JuteStream, description: string): Promise<number> {
  await reader.requireBytes(4, `the number of ${description}`);
  const count = reader.int();
  if (count < 0)
    throw reader.createError("bad-structure", { found: `${count} ${description}`, expected: "0 or more" });
  reader.skip(4);
  return count;
}

/** Returns once the "/" that ends the nodes is consumed. */
async function* readNodes(reader: JuteStream, visitor: SnapshotVisitor): AsyncGenerator<void, void, void> {
  const view = new ZnodeView();
  for (;;) {
    const missing = readBufferedNodes(reader, visitor, view);
    if (missing === 0) return;
    yield;
    await reader.requireBytes(missing, "a znode");
  }
}

/** Visits every fully buffered znode. @returns the number of bytes needed to continue, or 0 after the last znode */
function readBufferedNodes(reader: JuteStream, visitor: SnapshotVisitor, view: ZnodeView): number {
  for (;;) {
    if (!reader.hasBytes(4)) return 4;
    const pathBytes = reader.length(0, "a path");
    if (pathBytes < 0)
      throw reader.createError("bad-structure", { found: "a null path", expected: "a path" });
    if (!reader.hasBytes(4 + pathBytes)) return 4 + pathBytes;
    const slash = pathBytes > 0 && reader.buffer[reader.at + 4] === 0x2f;
    if (pathBytes === 1 && slash) {
      reader.skip(5);
      return 0;
    }
    if (pathBytes > 0 && !slash)
      throw reader.createError("bad-structure", {
        found: "a path without a leading /",
        expected: "a path",
        offset: 4,
      });
    if (!reader.hasBytes(8 + pathBytes)) return 8 + pathBytes;
    const dataBytes = reader.length(4 + pathBytes, "a znode's data");
    const size = 8 + pathBytes + Math.max(0, dataBytes) + ZNODE_TAIL_BYTES;
    if (!reader.hasBytes(size)) return size;
    view.moveTo(reader.buffer, reader.at);
    visitor.onNode?.(view);
    reader.skip(size);
  }
}

async function readSnapshotTrailer(reader: JuteStream): Promise<SnapshotSeal> {
  await verifyChecksumSeal(reader);
  const treeBytes = reader.position;
  const treeDigest = (await reader.fill(ZXID_BYTES + SEAL_BYTES + 1)) ? await readDigest(reader) : undefined;
  if (await reader.fill(1)) {
    await reader.requireBytes(ZXID_BYTES, "the last processed zxid");
    reader.skip(ZXID_BYTES);
    await verifyChecksumSeal(reader);
  }
  if (await reader.fill(1))
    throw reader.createError("bad-structure", {
      found: "more bytes after the last seal",
      expected: "the end of the file",
    });
  return { treeBytes, treeDigest };
}

/** Reads the tree digest, which is present if the file holds more than the last processed zxid and its seal. */
async function readDigest(reader: JuteStream): Promise<SnapshotSeal["treeDigest"]> {
  await reader.requireBytes(DIGEST_BYTES, "the tree digest");
  const version = reader.int(8);
  if (version !== 2)
    throw reader.createError("bad-structure", {
      found: `digest version ${version}`,
      expected: "2",
      offset: 8,
    });
  const treeDigest = { zxid: reader.long(), version, digest: reader.long(12) };
  reader.skip(DIGEST_BYTES);
  await verifyChecksumSeal(reader);
  return treeDigest;
}

async function verifyChecksumSeal(reader: JuteStream): Promise<void> {
  const found = BigInt(reader.getChecksum());
  await reader.requireBytes(SEAL_BYTES, "the seal");
  const written = reader.long();
  if (written !== found) {
    throw reader.createError("bad-checksum", {
      found: `content with Adler-32 ${found.toString(16)}`,
      expected: `${written.toString(16)}, as sealed`,
    });
  }
  if (reader.int(8) !== 1 || reader.buffer[reader.at + 12] !== 0x2f) {
    throw reader.createError("bad-structure", {
      found: "something else behind the checksum",
      expected: '"/"',
      offset: 8,
    });
  }
  reader.skip(SEAL_BYTES);
}
