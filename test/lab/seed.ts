/**
 * Loads znodes into an ensemble, with multis of 500. Several are sent at once, spread over the servers.
 *
 * The tree is created through the servers instead of being written as a snapshot, so that their data directories look
 * realistic. Some znodes have unusual names, data or ACLs that have broken migrations before.
 */
import { SeedConnection, type NewZnode } from "./seed-wire";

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
  const parents = Math.ceil((znodes - 1) / (CHILDREN_PER_PARENT + 1));
  await first.createZnodes([{ path: SEED_ROOT, data: "" }]);
  for (const batch of generateBatches(parents, (index) => ({ path: getParentPath(index), data: "" })))
    await first.createZnodes(batch);

  const leaves = generateBatches(Math.max(0, znodes - 1 - parents), (index) => ({
    path: getLeafPath(index) + (RARE_NAMES[index % RARE_KIND_EVERY] ?? ""),
    data: index % RARE_KIND_EVERY === 3 ? null : buildLeafData(index),
    closed: index % RARE_KIND_EVERY === 4,
  }));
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
