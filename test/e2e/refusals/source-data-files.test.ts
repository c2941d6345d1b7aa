/**
 * Tests damaged or unusual data files on real source servers. The move must preserve every znode, or be refused with a
 * message that names the file while the source keeps serving. The tests of root's write show what SECURITY.md says about closed
 * servers. The lab is reset before each test, or before each group whose tests continue from one another.
 */
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { JuteWriter } from "../../../core/zookeeper/protocol/client/jute";
import type { Arguments } from "../../lab/arguments";
import { SnapshotRewriter } from "../../../core/zookeeper/protocol/files/rewrite-snapshot";
import { ZnodeView } from "../../../core/zookeeper/protocol/files/znode";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import type { ManagedMigrationArgs } from "../../unit/inputs";
import { Counters } from "../cutover/counters";
import { connectToServer } from "../cutover/ledger";
import { createLabHostDialler } from "../direct/dial";
import { runPreview } from "../direct/discovered";
import { runWithFaultBetweenSteps } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { SOURCE_SERVER_SCRIPT, Scene } from "../direct/scene";
import { readTree, withZooKeeperSession, createZnodes } from "../direct/tree";
import { RESERVED_ADDRESS } from "../../../core/host/firewall";

const DATA = "/opt/zookeeper/data/version-2";
const LOGS = "/opt/zookeeper/log/version-2";
/** The maximum number of transactions between two snapshots of a source server. */
const SNAP_COUNT = 200;

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("zookeeper", { sourceSettings: [`snapCount=${SNAP_COUNT}`] });
});
afterAll(() => scene?.close());
afterEach(() => jest.restoreAllMocks());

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

/** Expects that the source has all its data and accepts writes, as if nothing had been tried. */
async function expectSourceServes(before: Awaited<ReturnType<typeof readTree>>): Promise<void> {
  expect(await readTree(getSourceConnectString())).toEqual(before);
  await createZnodes(getSourceConnectString(), `/after-${Date.now()}`, 1);
}

/** Opens a session, creates /local with an open ACL, and prints the error code. */
const CREATE_ZNODE = `import socket, struct
server = socket.create_connection(("${RESERVED_ADDRESS}", 2181), 10)
sized = lambda data: struct.pack(">i", len(data)) + data
def call(request):
    server.sendall(sized(request))
    return server.recv(struct.unpack(">i", server.recv(4))[0])
call(struct.pack(">iqiq", 0, 0, 30000, 0) + sized(bytes(16)))
acl = struct.pack(">ii", 1, 31) + sized(b"world") + sized(b"anyone")
reply = call(struct.pack(">ii", 1, 1) + sized(b"/local") + sized(b"") + acl + bytes(4))
print(struct.unpack(">iqi", reply[:16])[2])`;

/**
 * Migrates, and writes as root to a server that is closed to clients, after the given step. Ordinary users are kept away,
 * which test/contract/closed-server.test.ts tests.
 */
function migrateWithLocalWrite(args: ManagedMigrationArgs, stepKind: string) {
  const write = async () =>
    expect(await scene.runOnHost("zk-new1", 'python3 -c "$1"', CREATE_ZNODE)).toBe("0");
  return runWithFaultBetweenSteps((onStep) => scene.migrate(args, onStep), afterStep(stepKind), write);
}

test("the preview reads no log from before the newest complete snapshot, and checks that snapshot", async () => {
  await scene.reset();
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

test("a log that is missing at the end of an epoch is noticed in the other servers' logs", async () => {
  await scene.reset();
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

// A live rollback cannot replicate TTL and container znodes to 3.4.
describe("a migration and a rollback by snapshot", () => {
  let args: ManagedMigrationArgs;
  beforeAll(async () => {
    await scene.reset();
    args = scene.buildArgs((input) => {
      Object.assign(input, { strategy: "snapshot", acceptForeignClients: true });
      input.target["zooCfg"] = { extendedTypesEnabled: "true" };
    });
    await scene.installTarget(args.target);
  });

  test("root's write to a server that is closed to clients becomes part of the data", async () => {
    expect(await migrateWithLocalWrite(args, "zk.verifyTree")).toMatchObject({ failed: "" });
    expect(await readTree(getTargetConnectString())).toHaveProperty(["/local"]);
  });

  test("a rollback to 3.4 needs makeZnodesPersistent to make TTL and container znodes persistent", async () => {
    const client = await connectZooKeeper({ host: createLabHostDialler(scene.newEnsemble[0]), port: 2181 });
    await client.create("/lease", Buffer.from("x"), { mode: { ttlMs: 3_600_000 } });
    await client.create("/box", null, { mode: "container" });
    await client.create("/box/child", null);
    await client.create("/kept", Buffer.from("written on the new side"));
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
});

describe("a 3.4 source with skipACL", () => {
  const connect = () => connectToServer(scene.lab.oldEnsemble[0]!.address);
  const keepSkipAcl = ({ target }: Arguments) => void (target["zooCfg"] = { skipACL: "yes" });
  const preview = () => runPreview(scene.buildRawArgs(keepSkipAcl));
  beforeEach(async () => {
    await scene.reset();
    await scene.restartSourceWithSettings({ settings: ["skipACL=yes"] });
    await scene.installTarget(scene.buildArgs(keepSkipAcl).target);
  });

  test("is refused for the znodes with an invalid ACL, and gets a warning once they are corrected", async () => {
    const client = await connect();
    await client.create("/creator", null, { acl: [{ perms: 31, scheme: "auth", id: "ignored" }] });
    await client.create("/empty", null, { acl: [] });
    await writeUntilSeveralSnapshots();
    await client.create("/logged", null, { acl: [{ perms: 31, scheme: "sasl", id: "app" }] });

    const { refused } = await preview();
    expect(refused).toContain(`"/creator" has the creator's ACL`);
    expect(refused).toContain('"/empty" has an empty ACL');
    expect(refused).toContain('"/logged" has an ACL of the scheme "sasl"');

    await client.setACL("/creator", [{ perms: 31, scheme: "world", id: "anyone" }]);
    await Promise.all(["/empty", "/logged"].map((path) => client.delete(path)));
    await client.close();
    expect(await preview()).toEqual({
      refused: "",
      summary: expect.stringMatching(/Warning +with skipACL, the old servers accept any ACL/),
    });
  });

  test("is refused for a null id, and a server that exits on it is reported at once", async () => {
    const client = await connect();
    // kazoo sends an empty string as null.
    const asKazoo = jest.spyOn(JuteWriter.prototype, "string").mockImplementation(function (
      this: JuteWriter,
      text,
    ) {
      return this.buffer(text === "" ? null : Buffer.from(text));
    });
    const created = client.create("/null", null, { acl: [{ perms: 31, scheme: "auth", id: "" }] });
    // The servers log the write, fail to apply it, and answer no request from then on.
    await expect(created.finally(() => asKazoo.mockRestore())).rejects.toThrow("[request-timeout]");
    await client.close().catch(() => undefined);
    expect((await preview()).refused).toMatch(/"\/null" an ACL with a null.*\[source-acl-unloadable\]/s);

    // Only the preview reads the ACLs, so this move is like one that began just before the write.
    const { failed } = await scene.migrate(scene.buildArgs(keepSkipAcl));
    expect(failed).toMatch(/java\.lang\.NullPointerException[^]*\[server-(exited-at-start|start-failed)\]/);
  });
});

/** Makes the product write a seed in which one znode differs from what it has read, under valid checksums. */
function corruptSeed(path: string, corrupt: (node: ZnodeView) => void): void {
  const { onNode } = SnapshotRewriter.prototype;
  jest.spyOn(SnapshotRewriter.prototype, "onNode").mockImplementation(function (
    this: SnapshotRewriter,
    node,
  ) {
    if (node.path !== path) return onNode.call(this, node);
    const copy = new ZnodeView();
    copy.moveTo(Buffer.from(node.buffer.subarray(node.start, node.end)), 0);
    onNode.call(this, copy);
    corrupt(copy);
  });
}

describe("moves that are undone", () => {
  beforeAll(async () => {
    await scene.reset();
    const client = await connectToServer(scene.lab.oldEnsemble[0]!.address);
    const readOnly = [{ perms: 1, scheme: "world", id: "anyone" }];
    await client.create("/victim", Buffer.from("data"), { acl: readOnly }).finally(() => client.close());
  });

  test.each(["snapshot", "live"])(
    "a %s move never commits a seed with another ACL or byte of data",
    async (strategy) => {
      const before = await readTree(getSourceConnectString());
      const openAcl = ({ buffer, dataEnd }: ZnodeView) => buffer.writeBigInt64BE(-1n, dataEnd);
      const changeByte = ({ buffer, dataStart }: ZnodeView) => buffer.write("D", dataStart);

      for (const corrupt of [openAcl, changeByte]) {
        corruptSeed("/victim", corrupt);
        const kinds: string[] = [];
        const { failed } = await scene.migrate(
          scene.buildArgs((args) => (args["strategy"] = strategy)),
          ({ step }) => kinds.push(step.kind),
        );
        jest.restoreAllMocks();
        expect(failed).toContain("[loaded-tree-differs]");
        expect(kinds).toContain("zk.seed");
        expect(kinds).not.toContain("zk.arm");
      }
      await expectSourceServes(before);
    },
  );

  test("root's write to a server that is closed to clients ends a live move, and does not reach the source", async () => {
    const args = scene.buildArgs((input) =>
      Object.assign(input, { strategy: "live", acceptForeignClients: true }),
    );
    const { failed } = await migrateWithLocalWrite(args, "zk.replicate");
    expect(failed).toMatch(/create \/local.*\[live-diverged\]/);
    expect(await readTree(getSourceConnectString())).not.toHaveProperty(["/local"]);
  });
});

const SNAPSHOT_MOVES = Number(process.env["PULUMI_ZOOKEEPER_SNAPSHOT_MOVES"] ?? 2);
const MIN_WRITES_PER_SECOND = 500;
const MOVE_TIMEOUT_MS = 300_000;

test(
  "moves by snapshot, back and forth under load, lose no acknowledged write",
  async () => {
    await scene.reset();
    const args = scene.buildArgs((input) =>
      Object.assign(input, { strategy: "snapshot", acceptForeignClients: true }),
    );
    const counters = await Counters.start(
      [...scene.lab.oldEnsemble, ...scene.newEnsemble].map(({ address }) => address),
    );
    let drainedFromFollowers = 0;
    try {
      for (let move = 0; move < SNAPSHOT_MOVES; move++) {
        await counters.waitForRate(MIN_WRITES_PER_SECOND, MOVE_TIMEOUT_MS);
        const { failed, output } = await (move % 2 === 0 ? scene.migrate(args) : scene.moveBack(args));
        expect({ move, failed }).toEqual({ move, failed: "" });
        if (output.includes("only in the other servers' logs")) drainedFromFollowers++;
      }
      await counters.waitForRate(1, MOVE_TIMEOUT_MS);
    } finally {
      await counters.stop();
    }
    console.log(
      `${SNAPSHOT_MOVES} moves, ${counters.acknowledged} writes; a follower was ahead in ${drainedFromFollowers}`,
    );
    expect(counters.lost).toEqual([]);
  },
  SNAPSHOT_MOVES * MOVE_TIMEOUT_MS,
);
