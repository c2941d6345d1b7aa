/**
 * Loads znodes into an ensemble, with multis of 500. Several are sent at once, spread over the servers.
 *
 * The tree is created through the servers instead of being written as a snapshot, so that their data directories look
 * realistic. Some znodes have unusual names, data or ACLs that have broken migrations before.
 */
import { SeedConnection, type NewZnode } from "./seed-wire";

const BATCH = 500;
const IN_FLIGHT_PER_SERVER = 3;
const CHILDREN_PER_PARENT = 1_000;
export const SEED_ROOT = "/seed";

/**
 * Creates `/seed/gNNNN/nNNNNNNN`: `znodes` in total, including the parents.
 * @returns the rate in znodes per second
 */
export async function seedZnodes(connectString: string, znodes: number): Promise<number> {
  const begun = Date.now();
  const connections = await Promise.all(
    connectString.split(",").map((server) => SeedConnection.open(server)),
  );
  const [first] = connections as [SeedConnection];
  const parents = Math.ceil((znodes - 1) / (CHILDREN_PER_PARENT + 1));
  await first.createAll([{ path: SEED_ROOT, data: "" }]);
  for (const batch of batches(parents, (at) => ({ path: parentPath(at), data: "" })))
    await first.createAll(batch);

  const leaves = batches(Math.max(0, znodes - 1 - parents), (at) => ({
    path: leafPath(at) + (RARE_NAMES[at % RARE] ?? ""),
    data: at % RARE === 3 ? null : leafData(at),
    closed: at % RARE === 4,
  }));
  const worker = async (connection: SeedConnection) => {
    for (let next = leaves.next(); !next.done; next = leaves.next()) await connection.createAll(next.value);
  };
  await Promise.all(
    connections.flatMap((one) => Array.from({ length: IN_FLIGHT_PER_SERVER }, () => worker(one))),
  );
  await Promise.all(connections.map((connection) => connection.close()));
  return Math.round(znodes / ((Date.now() - begun) / 1000));
}

function* batches(count: number, znode: (at: number) => NewZnode): Generator<NewZnode[], void> {
  for (let from = 0; from < count; from += BATCH) {
    yield Array.from({ length: Math.min(BATCH, count - from) }, (_, at) => znode(from + at));
  }
}

/** Each unusual kind of znode (odd name, null data, read-only ACL) occurs once in this many leaves. */
const RARE = 100;
/** Non-ASCII characters, which a JVM without a locale cannot handle, and a name that is too long for a file. */
const RARE_NAMES = ["", " 中文 größe", "-long".repeat(100)];

const parentPath = (at: number) => `${SEED_ROOT}/g${String(at).padStart(4, "0")}`;
const leafPath = (at: number) =>
  `${parentPath(Math.floor(at / CHILDREN_PER_PARENT))}/n${String(at).padStart(7, "0")}`;
const leafData = (at: number) => `znode ${at} `.repeat(1 + (at % 8));
