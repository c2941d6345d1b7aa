/**
 * Tests damaged or unusual data files on real source servers. The move must preserve every znode, or be refused with a
 * message that names the file while the source keeps serving.
 */
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { connectToServer } from "../cutover/ledger";
import { createLabHostDialler } from "../direct/dial";
import { runPreview } from "../direct/discovered";
import { SOURCE_SERVER_SCRIPT, Scene } from "../direct/scene";
import { readTree, withZooKeeperSession, createZnodes } from "../direct/tree";

const DATA = "/opt/zookeeper/data/version-2";
const LOGS = "/opt/zookeeper/log/version-2";
/** The maximum number of transactions between two snapshots of a source server. */
const SNAP_COUNT = 200;

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("zookeeper", { sourceSettings: [`snapCount=${SNAP_COUNT}`] });
});
afterAll(() => scene?.close());
beforeEach(() => scene.reset());

const getSourceConnectString = () => scene.lab.inventory.old;
const getTargetConnectString = () => scene.lab.inventory.new;

const listFiles = async (host: string, glob: string) =>
  (await scene.runOnHost(host, `ls -1tr ${glob} 2>/dev/null || true`)).split("\n").filter(Boolean);

/**
 * Writes until the leader has several logs, and snapshots between them.
 * @returns the leader and its files, oldest first
 */
async function writeUntilSeveralSnapshots(): Promise<{
  leader: string;
  logs: string[];
  snapshots: string[];
}> {
  // Writes in rounds, because a server skips a snapshot while it is still writing the previous snapshot.
  for (let round = 0; round < 8; round++)
    await createZnodes(getSourceConnectString(), `/busy${round}`, SNAP_COUNT / 2);
  const leader = await scene.findSourceLeader();
  const listFilesByZxid = async (dir: string, kind: string) =>
    (await listFiles(leader, `${dir}/${kind}.*`)).sort((a, b) => parseFileZxid(a) - parseFileZxid(b));
  return {
    leader,
    logs: await listFilesByZxid(LOGS, "log"),
    snapshots: await listFilesByZxid(DATA, "snapshot"),
  };
}

const parseFileZxid = (file: string) => parseInt(file.split(".").pop() ?? "", 16);

/**
 * Elects a leader whose logs go back to the ensemble's first transaction; a server that joined late has a snapshot
 * instead. The other servers are wiped and started one by one, so that they sync from that leader.
 * @returns the name of the leader
 */
async function electLeaderWithAllLogs(): Promise<string> {
  const names = scene.lab.oldEnsemble.map(({ name }) => name);
  const logs = await Promise.all(names.map((name) => listFiles(name, `${LOGS}/log.100000001`)));
  const first = names.find((_, index) => logs[index]?.length === 1) ?? "";
  const others = names.filter((name) => name !== first);
  await Promise.all(names.map((name) => scene.runOnHost(name, `${SOURCE_SERVER_SCRIPT} stop`)));
  await Promise.all(others.map((name) => scene.runOnHost(name, `rm -rf ${DATA} ${LOGS}`)));
  const begun = [first];
  await scene.runOnHost(first, `${SOURCE_SERVER_SCRIPT} start`);
  for (const name of others) {
    begun.push(name);
    await scene.runOnHost(name, `${SOURCE_SERVER_SCRIPT} start`);
    await waitForLabQuorum(scene.lab.oldEnsemble.filter((server) => begun.includes(server.name)));
  }
  expect(await scene.findSourceLeader()).toBe(first);
  return first;
}

/** Expects that the source has all its data and accepts writes, as if nothing had been tried. */
async function expectSourceServes(before: Awaited<ReturnType<typeof readTree>>): Promise<void> {
  expect(await readTree(getSourceConnectString())).toEqual(before);
  await createZnodes(getSourceConnectString(), "/after", 1);
}

test("a leader without a snapshot is compacted from its first log, and the target does not keep snapshot.trust.empty", async () => {
  const leader = await electLeaderWithAllLogs();
  const before = await readTree(getSourceConnectString());
  await scene.runOnHost(leader, `rm -f ${DATA}/snapshot.*`);

  expect(await scene.migrate()).toMatchObject({ failed: "" });

  expect(await readTree(getTargetConnectString())).toEqual(before);
  for (const { name } of scene.newEnsemble) {
    const traces = await scene.runOnHost(
      name,
      "tr '\\0' ' ' < /proc/$(pgrep -f QuorumPeerMain | head -n 1)/cmdline; cat /opt/zookeeper/*/conf/java.env",
    );
    expect(traces).not.toContain("trust.empty");
  }
});

test("a truncated snapshot is reported and replaced by an older snapshot and its logs, and stray copies are ignored", async () => {
  const { leader, logs, snapshots } = await writeUntilSeveralSnapshots();
  const before = await readTree(getSourceConnectString());
  const [oldest = "", ...between] = snapshots;
  const newest = between.pop() ?? "";
  // Stray copies such as an administrator might leave behind, which a server would load if it found them.
  await scene.runOnHost(
    leader,
    `cp ${newest} ${DATA}/snapshot.ffffffffff.bak; cp ${newest} ${DATA}/snapshot.`,
  );
  await scene.runOnHost(leader, `rm -f ${between.join(" ")}; truncate -s -100 ${newest}`);
  expect(logs.filter((log) => parseFileZxid(log) > parseFileZxid(oldest)).length).toBeGreaterThan(1);

  const { output, failed } = await scene.migrate();

  expect(failed).toBe("");
  expect(output).toMatch(new RegExp(`skipped ${newest.split("/").pop()}`));
  expect(await readTree(getTargetConnectString())).toEqual(before);
});

test("the preview reads no log from before the newest complete snapshot, and checks that snapshot", async () => {
  const client = await connectToServer(scene.lab.oldEnsemble[0]!.address);
  await client.create("/address", Buffer.from(getSourceConnectString())).finally(() => client.close());
  const { leader, logs, snapshots } = await writeUntilSeveralSnapshots();
  await scene.runOnHost(
    leader,
    `echo damaged | dd of=${logs[0]} conv=notrunc; truncate -s 0 ${snapshots.at(-1)}`,
  );

  const { summary } = await runPreview(scene.buildRawArgs());

  expect(summary).toMatch(/names an old server:\s+\/address/);
  expect(summary).not.toContain("could not be searched");
});

test("a truncated log in the middle is refused before the fence, with the file and the gap", async () => {
  const { leader, logs, snapshots } = await writeUntilSeveralSnapshots();
  const before = await readTree(getSourceConnectString());
  const middle = logs.find((log) => parseFileZxid(log) > parseFileZxid(snapshots[0] ?? "")) ?? "";
  expect(middle).not.toBe(logs[logs.length - 1]);
  await scene.runOnHost(leader, `rm ${snapshots.slice(1).join(" ")}; truncate -s 2000 ${middle}`);

  const { output, failed } = await scene.migrate();

  expect(failed).toContain(`${leader}:/opt/zookeeper/data/`);
  expect(failed).toContain("[log-chain-broken]");
  expect(failed).toContain("[move-undone]");
  expect(output).not.toContain("freeze the");
  await expectSourceServes(before);
});

test("a log that is missing at the end of an epoch is noticed in the other servers' logs", async () => {
  await writeUntilSeveralSnapshots();
  // Restarting all servers begins a new epoch in a new log.
  for (const command of ["stop", "start"])
    await Promise.all(
      scene.lab.oldEnsemble.map(({ name }) => scene.runOnHost(name, `${SOURCE_SERVER_SCRIPT} ${command}`)),
    );
  await waitForLabQuorum(scene.lab.oldEnsemble);
  const before = await readTree(getSourceConnectString());
  const leader = await scene.findSourceLeader();
  const lastOfEpoch = (await listFiles(leader, `${LOGS}/log.*`)).at(-2) ?? "";
  const laterSnapshots = (await listFiles(leader, `${DATA}/snapshot.*`)).filter(
    (snapshot) => parseFileZxid(snapshot) > parseFileZxid(lastOfEpoch) - SNAP_COUNT / 2,
  );
  await scene.runOnHost(leader, `rm ${lastOfEpoch} ${laterSnapshots.join(" ")}`);

  const { failed } = await scene.migrate();

  expect(failed).toMatch(new RegExp(`${leader}:.*\\[epoch-log-missing\\]`, "s"));
  await expectSourceServes(before);
});

describe("a znode above the default jute.maxbuffer", () => {
  const BIG_ZNODE_BYTES = 3_000_000;

  beforeEach(async () => {
    for (const { name } of scene.lab.oldEnsemble) {
      await scene.runOnHost(
        name,
        `echo 'export JVMFLAGS="$JVMFLAGS -Djute.maxbuffer=4194304"' >> /opt/zookeeper-3.4.14/conf/java.env; ${SOURCE_SERVER_SCRIPT} restart`,
      );
    }
    await waitForLabQuorum(scene.lab.oldEnsemble);
    const client = await connectZooKeeper(
      { host: createLabHostDialler(scene.lab.oldEnsemble[0]), port: 2181 },
      {
        maxRequestBytes: 4_000_000,
      },
    );
    await client.create("/big", Buffer.alloc(BIG_ZNODE_BYTES, "x"));
    await client.close();
  });

  test("is refused until the target's limit is raised, and then migrates", async () => {
    const refused = await scene.migrate();
    expect(refused.failed).toMatch(/\/big.*\[znode-too-large\]/s);

    expect(refused.failed).toContain("-Djute.maxbuffer=4194304");
    expect(refused.failed).toContain("[move-undone]");

    const args = scene.buildArgs(({ target }) => {
      (target["jvm"] as { flags: string[] }).flags.push("-Djute.maxbuffer=4194304");
    });
    await scene.installTarget(args.target);
    expect(await scene.migrate(args)).toMatchObject({ failed: "" });
    const client = await connectZooKeeper({ host: createLabHostDialler(scene.newEnsemble[0]), port: 2181 });
    expect((await client.exists("/big"))?.dataLength).toBe(BIG_ZNODE_BYTES);
    await client.close();
  });
});

test("a rollback to 3.4 needs makeZnodesPersistent to make TTL and container znodes persistent", async () => {
  const args = scene.buildArgs((args) => {
    // Moves by snapshot, because a live rollback cannot replicate TTL and container znodes to 3.4.
    args["strategy"] = "snapshot";
    args.target["zooCfg"] = { extendedTypesEnabled: "true" };
  });
  await scene.installTarget(args.target);
  expect(await scene.migrate(args)).toMatchObject({ failed: "" });
  const client = await connectZooKeeper({ host: createLabHostDialler(scene.newEnsemble[0]), port: 2181 });
  await client.create2("/lease", Buffer.from("x"), { mode: { ttlMs: 3_600_000 } });
  await client.create("/box", null, { mode: "container" });
  await client.create("/box/child", null);
  await client.create("/kept", Buffer.from("written on the new side"));
  expect((await scene.moveBack(args)).failed).toContain("[foreign-clients]");
  await client.close();

  const refused = await scene.moveBack(args);
  for (const text of [
    "/box",
    "/lease",
    "makeZnodesPersistent",
    "[znode-kind-unsupported]",
    "[rollback-refused]",
  ])
    expect(refused.failed).toContain(text);
  expect(Object.keys(await readTree(getTargetConnectString()))).toContain("/kept");

  expect(await scene.moveBack({ ...args, makeZnodesPersistent: true })).toMatchObject({ failed: "" });
  const tree = await readTree(getSourceConnectString());
  expect(tree).toMatchObject({ "/kept": expect.anything(), "/lease": expect.anything() });
  // /box must have become persistent. Otherwise 3.4 would delete it as an ephemeral of a dead session, orphaning its
  // child.
  expect(tree).toHaveProperty(["/box/child"]);
  await withZooKeeperSession(getSourceConnectString(), (session) => session.remove("/kept"));
});
