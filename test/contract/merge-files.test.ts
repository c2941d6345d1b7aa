/** Seeding in one pass from real servers, whose snapshots are written under load, compared with ZooKeeper's own replay. */
import { createReadStream, mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { DEFAULT_JUTE_MAX_BUFFER } from "../../core/zookeeper/config/setting-values";
import type { ZooKeeperClient } from "../../core/zookeeper/protocol/client";
import { connectZooKeeper } from "../../core/zookeeper/protocol/client/connect";
import { CannotMergeError } from "../../core/zookeeper/protocol/files/log-changes";
import { summarizeSnapshot } from "../../core/zookeeper/protocol/files/rewrite-snapshot";
import { listServerFiles } from "../../core/zookeeper/server/data/data-directory";
import { copyFileSet } from "../../core/zookeeper/steps/seed/copy-file-set";
import { mergeAndDistribute } from "../../core/zookeeper/steps/seed/merge-files";
import { compactOffline, getCompactedPath } from "../../core/zookeeper/steps/seed/offline-start";
import { writeSeedSnapshot } from "../lab/seed";
import { pollUntil } from "../lab/wait";
import { fakeEnsemble } from "../unit/runtime";
import { setUpSshFixture } from "./ssh-fixture";
import { createLoopbackDialler, locateRelease, startZooKeeper, type ZooKeeper } from "./zookeeper";

const scene = setUpSshFixture();
const NAME = "127.0.0.1";
const limits = {
  juteMaxBuffer: DEFAULT_JUTE_MAX_BUFFER,
  extendedTypes: false,
  containers: true,
  makesPersistent: false,
};
/** Enough znodes that many transactions commit while a snapshot is written. */
const ZNODES = 20_000;
const JVM = ["-Dzookeeper.snapCount=1500", "-Dzookeeper.preAllocSize=1024", "-Dfile.encoding=UTF-8"];

function openServer(side: "source" | "target", dataDir: string, clientPort = 2181) {
  const ensemble = fakeEnsemble(side, [NAME], { clientPort, dataDir, dataLogDir: dataDir });
  return ensemble.withHosts({ hostNames: [NAME], host: () => scene.zk1 }).server(NAME);
}

async function summarizeFile(path: string) {
  const { znodes, digest, aclDigest, sessions } = (await summarizeSnapshot(path, createReadStream(path)))
    .summary;
  return { znodes, digest, aclDigest, sessions };
}

/** Creates, changes and deletes znodes all over the tree. Each round also ends a session that owns an ephemeral. */
async function writeRound(client: ZooKeeperClient, owner: ZooKeeperClient, round: number): Promise<void> {
  await Promise.all(
    Array.from({ length: 20 }, async (_, group) => {
      const parent = `/seed/g${String(group).padStart(4, "0")}`;
      const path = await client.create(`${parent}/größe-`, Buffer.alloc(5_000, round), {
        mode: "persistentSequential",
      });
      await client.multi([
        { kind: "create", path: `${path}/child`, data: null },
        { kind: "setData", path: parent, data: Buffer.from(String(round)) },
      ]);
      await client.setACL(path, [{ perms: 31 - 2 * (round % 2), scheme: "world", id: "anyone" }]);
      if (round % 3 > 0) await client.delete(`${path}/child`).then(() => client.delete(path));
    }),
  );
  await owner.close();
}

describe.each(["3.4.14", "3.7.1"] as const)("%s", (version) => {
  let zookeeper: ZooKeeper;
  let client: ZooKeeperClient;
  const connect = () => connectZooKeeper({ host: createLoopbackDialler(), port: zookeeper.port });
  const openDonor = () => openServer("source", `${zookeeper.directory}/data`, zookeeper.port);

  beforeAll(async () => {
    const before = async (dataDir: string) => writeSeedSnapshot(`${dataDir}/version-2`, ZNODES);
    zookeeper = await startZooKeeper(version, { jvm: JVM, before });
    client = await connect();
    const owners = await Promise.all(Array.from({ length: 45 }, connect));
    for (const owner of owners) await owner.create("/seed/owned-", null, { mode: "ephemeralSequential" });
    const listSnapshots = async () => (await listServerFiles(scene.zk1, openDonor().ensemble)).snapshots;
    // Stop soon after the second snapshot has begun, so that the remaining writes cannot trigger a third.
    const initialCount = (await listSnapshots()).length;
    let round = 0;
    while ((await listSnapshots()).length < initialCount + 2)
      await writeRound(client, owners[round]!, round++);
    await writeRound(client, owners[round]!, round++);
    await pollUntil("the newest snapshot is complete", async () => {
      const newest = readFileSync(
        `${zookeeper.directory}/data/version-2/${(await listSnapshots()).at(-1)?.name}`,
      );
      return newest.toString("latin1").endsWith("\0\0\0\x01/") ? undefined : "not yet";
    });
    // The pzxid of /seed must come from a session that ends after the snapshot: 3.4 loses it otherwise (ZOOKEEPER-3145).
    await Promise.all(owners.slice(round).map((owner) => owner.close()));
  });
  afterAll(async () => {
    await client?.close();
    await zookeeper?.stop();
  });

  function mergeInto(directory: string) {
    mkdirSync(`${directory}/version-2`, { recursive: true });
    const params = { servers: [NAME], limits, isReplicating: true };
    const to = openServer("target", directory).ensemble;
    return mergeAndDistribute(openDonor(), { to, params, log: () => undefined });
  }

  test("the merged snapshot has the tree that ZooKeeper loads from the same files, and replaces an earlier one", async () => {
    const [directory, folder] = [mkdtempSync(scene.path("merged-")), mkdtempSync(scene.path("staging-"))];
    mkdirSync(`${directory}/version-2`);
    writeFileSync(`${directory}/version-2/snapshot.5`, "from an interrupted attempt");

    const merged = await mergeInto(directory);

    const staging = { from: scene.zk1, directories: openDonor().ensemble, on: scene.zk1, folder };
    const { set, last, settings } = await copyFileSet(staging, { where: NAME, limits });
    const compacted = await compactOffline(scene.zk1, {
      ...{
        folder,
        home: locateRelease("3.7.1", mkdtempSync(scene.path("release-"))),
        runAs: "root",
        maxHeap: "256m",
      },
      ...{ juteMaxBuffer: DEFAULT_JUTE_MAX_BUFFER, trustEmpty: false, settings, lastZxid: set.lastZxid },
    });
    expect(merged).toMatchObject({ lastZxid: set.lastZxid, last });
    expect(await summarizeFile(`${directory}/version-2/${merged.name}`)).toEqual(
      await summarizeFile(getCompactedPath(folder, compacted)),
    );
    expect(readdirSync(`${directory}/version-2`).sort()).toEqual([
      "acceptedEpoch",
      "currentEpoch",
      merged.name,
    ]);
  });

  test("skips a snapshot that is still being written, and gives up on a damaged one without leaving a file", async () => {
    const { snapshots } = await listServerFiles(scene.zk1, openDonor().ensemble);
    const path = `${zookeeper.directory}/data/version-2/${snapshots.at(-1)?.name}`;
    const original = readFileSync(path);
    const { digest } = await mergeInto(mkdtempSync(scene.path("merged-")));

    writeFileSync(path, original.subarray(0, 100_000));
    expect(await mergeInto(mkdtempSync(scene.path("merged-")))).toMatchObject({ digest });

    const offset = original.lastIndexOf("znode 1");
    writeFileSync(path, Buffer.from(original).fill("X", offset, offset + 1));
    const directory = mkdtempSync(scene.path("merged-"));
    await expect(mergeInto(directory)).rejects.toThrow(CannotMergeError);
    expect(readdirSync(`${directory}/version-2`).filter((name) => !name.startsWith("."))).toEqual([]);
    writeFileSync(path, original);
  });

  if (version === "3.7.1") {
    test("gives up if the merged tree differs from the digest in the donor's log", async () => {
      const { snapshots } = await listServerFiles(scene.zk1, openDonor().ensemble);
      const directory = mkdtempSync(scene.path("other-"));
      const { name } = await mergeInto(directory);
      const path = `${zookeeper.directory}/data/version-2/${snapshots.at(-1)?.name}`;
      // Adding 1, -2 and 1 to consecutive bytes keeps the Adler-32 of the file.
      const altered = readFileSync(`${directory}/version-2/${name}`);
      const offset = altered.lastIndexOf("znode 1");
      [1, -2, 1].forEach((delta, index) =>
        altered.writeUInt8(altered[offset + index]! + delta, offset + index),
      );
      writeFileSync(path, altered);
      await expect(mergeInto(directory)).rejects.toThrow("the merged tree has the digest");
    });
  }
});
