/**
 * Makes a freshly seeded ensemble look like an ensemble in production: every server has taken a snapshot by itself, and
 * has written more since. A 3.4 server that has never reached its snapCount has only logs, which the published
 * procedure cannot copy.
 *
 * The procedure copies only the newest snapshot and the newest log. A server skips a snapshot while it still writes the
 * previous snapshot, as happens during seeding. These two files then lack transactions, so we write until they fit
 * together.
 */
import type { LabHost } from "../../lab/host";
import type { Lab } from "../../lab/lab";
import { ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import { openNativeSession } from "../../lab/zookeeper-session";

const ROOT = "/bench-age";
const IN_FLIGHT = 200;
/** The number of writes after which to give up. It is far above the snapCount of the lab's servers. */
const MAX_WRITES = 20_000;

export async function writeUntilAllServersSnapshot(lab: Lab): Promise<void> {
  const session = await openNativeSession(lab.inventory.old);
  try {
    await session.create(ROOT, "");
    for (let made = 0; !(await hasSnapshotOnAllServers(lab)); made += IN_FLIGHT) {
      if (made >= MAX_WRITES) throw new Error(`no snapshot on every server after ${made} writes`);
      await Promise.all(
        Array.from({ length: IN_FLIGHT }, (_, index) => session.create(`${ROOT}/n${made + index}`, "")),
      );
    }
  } finally {
    await session.close();
  }
}

async function hasSnapshotOnAllServers(lab: Lab): Promise<boolean> {
  const results = await Promise.all(
    lab.oldEnsemble.map(({ name }) => hasSnapshotMatchingLog(lab.host(name))),
  );
  return results.every(Boolean);
}

/** Prints the newest file of a kind. $1 is the directory, and $2 is `snapshot` or `log`. */
const NEWEST = 'ls -t "$1/version-2/$2".* 2>/dev/null | head -n 1';

async function hasSnapshotMatchingLog(host: LabHost): Promise<boolean> {
  const findNewestFile = async (directory: string, kind: string) =>
    (await host.exec(["sh", "-c", NEWEST, "sh", directory, kind])).stdout.trim();
  const [snapshot, log] = await Promise.all([
    findNewestFile(ZK_DATA_DIR, "snapshot"),
    findNewestFile(ZK_DATA_LOG_DIR, "log"),
  ]);
  if (snapshot === "") return false;
  await pollUntil(`${snapshot} is written`, async () => {
    const { stdout } = await host.exec(["tail", "-c", "5", snapshot]);
    return stdout === "\0\0\0\x01/" ? undefined : "it has no end mark";
  });
  const parseZxid = (path: string) => BigInt(`0x${path.slice(path.lastIndexOf(".") + 1)}`);
  // Allow a margin: a snapshot is named after its last applied transaction, which may be a few before the log's first.
  return parseZxid(snapshot) + BigInt(IN_FLIGHT) >= parseZxid(log);
}
