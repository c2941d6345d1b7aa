/**
 * Loads znodes into an ensemble, with multis of 500. Several are sent at once, spread over the servers.
 *
 * Except in benchmarks, the tree is created through the servers, so that their data directories look
 * realistic. Some znodes have unusual names, data or ACLs that have broken migrations before.
 */
import { closeSync, mkdirSync, openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { JuteWriter } from "../../core/zookeeper/protocol/client/jute";
import { adler32, ADLER32_START } from "../../core/zookeeper/protocol/files/adler32";
import { toUnframedBytes } from "../../core/zookeeper/protocol/quorum-packet";
import { CLOSED_ACL, OPEN_ACL, SeedConnection, type NewZnode } from "./seed-wire";
import { runOrThrow } from "./shell";

const BATCH_SIZE = 500;
const IN_FLIGHT_PER_SERVER = 3;
const CHILDREN_PER_PARENT = 1_000;
export const SEED_ROOT = "/seed";

/**
 * Creates `/seed/gNNNN/nNNNNNNN`: `znodes` in total, including the parents.
 * @returns the rate in znodes per second
 */
export async function seedZnodes(connectString: string, znodes: number): Promise<number> {
  const startedAt = Date.now();
  const connections = await Promise.all(
    connectString.split(",").map((server) => SeedConnection.open(server)),
  );
  const [first] = connections as [SeedConnection];
  const parents = countParents(znodes);
  await first.createZnodes([{ path: SEED_ROOT, data: "" }]);
  for (const batch of generateBatches(parents, (index) => ({ path: getParentPath(index), data: "" })))
    await first.createZnodes(batch);

  const leaves = generateBatches(Math.max(0, znodes - 1 - parents), buildLeaf);
  const sendRemainingBatches = async (connection: SeedConnection) => {
    for (let next = leaves.next(); !next.done; next = leaves.next())
      await connection.createZnodes(next.value);
  };
  await Promise.all(
    connections.flatMap((connection) =>
      Array.from({ length: IN_FLIGHT_PER_SERVER }, () => sendRemainingBatches(connection)),
    ),
  );
  await Promise.all(connections.map((connection) => connection.close()));
  return Math.round(znodes / ((Date.now() - startedAt) / 1000));
}

/** The zxid that every znode of {@link writeSeedSnapshot} was created at, and that names the snapshot. */
const SEED_ZXID = 0x1_0000_0001n;

/** `wide` is the tree of {@link seedZnodes}. In `deep`, each znode has two children, and the values range from nothing to 16 kB. */
export type TreeShape = "wide" | "deep";

/**
 * Writes a tree below `/seed` as a snapshot for a server that has not started yet.
 *
 * @param directory the server's `version-2`
 * @param options.counters further znodes by path, each with the value of its three versions, which stands for a long history
 */
export function writeSeedSnapshot(
  directory: string,
  znodes: number,
  {
    counters = {},
    shape = "wide",
  }: { readonly counters?: Readonly<Record<string, number>>; readonly shape?: TreeShape } = {},
): void {
  mkdirSync(directory, { recursive: true });
  const file = openSync(join(directory, `snapshot.${SEED_ZXID.toString(16)}`), "w");
  let checksum = ADLER32_START;
  const write = (...parts: Buffer[]) => {
    const bytes = Buffer.concat(parts);
    checksum = adler32(checksum, bytes);
    writeFileSync(file, bytes);
  };
  const header = new JuteWriter().writeRawBytes(Buffer.from("ZKSN")).int(2).long(-1n);
  const tables = header.int(0).int(2).long(1n).writeRawBytes(OPEN_ACL).long(2n).writeRawBytes(CLOSED_ACL);
  write(
    toUnframedBytes(tables),
    encodeZnode({ path: "", data: "" }, 1),
    ...["/zookeeper", "/zookeeper/quota"].map((path) => encodeZnode({ path, data: "" })),
    ...Object.entries(counters).map(([path, counter]) => encodeZnode({ path, data: "" }, counter, counter)),
  );
  const batch: Buffer[] = [];
  for (const record of shape === "wide" ? encodeWideTree(znodes) : encodeDeepTree(znodes)) {
    batch.push(record);
    if (batch.length === BATCH_SIZE) write(...batch.splice(0));
  }
  write(...batch);
  write(toUnframedBytes(new JuteWriter().string("/")));
  write(toUnframedBytes(new JuteWriter().long(BigInt(checksum)).string("/")));
  closeSync(file);
}

/** Like {@link writeSeedSnapshot}, but its garbage does not count towards the peak memory that a benchmark reports. */
export async function writeSeedSnapshotInChild(
  directory: string,
  znodes: number,
  shape: TreeShape,
): Promise<void> {
  await runOrThrow([process.execPath, "--import", "tsx", __filename, directory, String(znodes), shape]);
}

function* encodeWideTree(znodes: number): Generator<Buffer, void> {
  const parents = countParents(znodes);
  const leaves = Math.max(0, znodes - 1 - parents);
  yield encodeZnode({ path: SEED_ROOT, data: "" }, parents);
  for (let parent = 0; parent < parents; parent++) {
    const first = parent * CHILDREN_PER_PARENT;
    const count = Math.max(0, Math.min(CHILDREN_PER_PARENT, leaves - first));
    yield encodeZnode({ path: getParentPath(parent), data: "" }, count);
    for (let index = first; index < first + count; index++) yield encodeZnode(buildLeaf(index));
  }
}

/** Numbers the znodes as in a binary heap, and lists them depth first, as a server does. A million znodes make 20 levels. */
function* encodeDeepTree(znodes: number): Generator<Buffer, void> {
  const pending = [{ path: SEED_ROOT, number: 1 }];
  for (let znode = pending.pop(); znode; znode = pending.pop()) {
    const { path, number } = znode;
    const children = [2 * number, 2 * number + 1].filter((child) => child <= znodes);
    const bytes = DEEP_VALUE_SIZES.find(({ every }) => number % every === 0)?.bytes ?? 0;
    yield encodeZnode({ path, data: "".padEnd(bytes, `${number} `) }, children.length);
    pending.push(...children.map((child) => ({ path: `${path}/${child % 2}`, number: child })));
  }
}

/** The other znodes are empty. The average is about that of the wide tree, so both fit into the same heap. */
const DEEP_VALUE_SIZES = [
  { every: 1_000, bytes: 16_000 },
  { every: 50, bytes: 1_000 },
  { every: 2, bytes: 40 },
];

/** czxid, mzxid, ctime, mtime · version, cversion, aversion · ephemeralOwner, pzxid */
const STAT_START = toUnframedBytes(new JuteWriter().long(SEED_ZXID).long(SEED_ZXID).long(0n).long(0n));
const STAT_END = toUnframedBytes(new JuteWriter().long(0n).long(SEED_ZXID));

function encodeZnode({ path, data, closed }: NewZnode, children = 0, version = 0): Buffer {
  const writer = new JuteWriter().string(path).buffer(data === null ? null : Buffer.from(data));
  writer
    .long(closed ? 2n : 1n)
    .writeRawBytes(STAT_START)
    .int(version)
    .int(children)
    .int(version)
    .writeRawBytes(STAT_END);
  return toUnframedBytes(writer);
}

function countParents(znodes: number): number {
  return Math.ceil((znodes - 1) / (CHILDREN_PER_PARENT + 1));
}

function buildLeaf(index: number): NewZnode {
  return {
    path: getLeafPath(index) + (RARE_NAMES[index % RARE_KIND_EVERY] ?? ""),
    data: index % RARE_KIND_EVERY === 3 ? null : buildLeafData(index),
    closed: index % RARE_KIND_EVERY === 4,
  };
}

function* generateBatches(count: number, znode: (index: number) => NewZnode): Generator<NewZnode[], void> {
  for (let from = 0; from < count; from += BATCH_SIZE) {
    yield Array.from({ length: Math.min(BATCH_SIZE, count - from) }, (_, index) => znode(from + index));
  }
}

/** Each unusual kind of znode (odd name, null data, read-only ACL) occurs once in this many leaves. */
const RARE_KIND_EVERY = 100;
/**
 * Unusual suffixes for znode names: non-ASCII characters, which a JVM without a locale cannot handle, and a suffix that
 * is too long for a file name.
 */
const RARE_NAMES = ["", " 中文 größe", "-long".repeat(100)];

const getParentPath = (index: number) => `${SEED_ROOT}/g${String(index).padStart(4, "0")}`;
const getLeafPath = (index: number) =>
  `${getParentPath(Math.floor(index / CHILDREN_PER_PARENT))}/n${String(index).padStart(7, "0")}`;
const buildLeafData = (index: number) => `znode ${index} `.repeat(1 + (index % 8));

if (require.main === module)
  writeSeedSnapshot(process.argv[2] ?? "", Number(process.argv[3]), { shape: process.argv[4] as TreeShape });
