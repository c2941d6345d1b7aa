/**
 * Migrates with the real Pulumi CLI to ensembles that somebody else has installed. In each group, a test continues from the state
 * that the previous one left. test/unit/model/existing-target.test.ts has the races with the target's owner.
 */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { RECOMMENDED_VERSION } from "../../../core/zookeeper/config/releases";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { PEGASUS_ROOT } from "../../lab/pegasus-hosts";
import { listPegasusAnswers } from "../harness/pegasus-answers";
import { buildInitOptions, type StackOptions } from "../../lab/stack-config";
import { StandbyProcess } from "../../lab/standby";
import { pollUntil } from "../../lab/wait";
import { openNativeSession } from "../../lab/zookeeper-session";
import { readLossTokens } from "../../loss-tokens";
import { PegasusCluster } from "../direct/pegasus";
import { readChildren, withZooKeeperSession } from "../direct/tree";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { findForwardingLeftovers } from "../harness/forwarding-leftovers";
import { hashOwnersFiles, installTargetByHand, installTargetFromDebian } from "../harness/owners-target";
import { useStage, type StackConfig, type Stage } from "../harness/stage";

type Side = { hosts: Record<string, object> };

function configure(stage: Stage, change: (config: StackConfig) => void, options?: StackOptions): void {
  stage.configure((config) => {
    config["target"] = { hosts: (config["target"] as Side).hosts };
    change(config);
  }, options);
}

async function setConfig(stage: Stage, key: string, value: string): Promise<void> {
  expectSuccess(await stage.pulumi.run(["config", "set", "--path", "--plaintext", key, value]));
}

/** Runs `init` without a release, in a stack that has no configuration. */
function runInit(stage: Stage, ...more: string[]) {
  stage.pulumi.configure({ reports: undefined });
  const withoutArchive = buildInitOptions(stage.lab.inventory).slice(0, -2);
  return stage.runCli("init", ...withoutArchive, "--accept-host-keys", ...more);
}

function listServerPids(stage: Stage): Promise<string[]> {
  return Promise.all(
    stage.new.map(async ({ name }) => (await stage.lab.host(name).exec(["pgrep", "-x", "java"])).stdout),
  );
}

const listTargetZnodes = async (stage: Stage) => (await readChildren(stage.lab.inventory.new, "/")).sort();

/** Returns the content of /zookeeper/config on each server. */
function readMemberships(connectString: string): Promise<string[]> {
  return Promise.all(
    connectString
      .split(",")
      .map((server) =>
        withZooKeeperSession(server, async (client) => String((await client.get("/zookeeper/config")).data)),
      ),
  );
}

/** Starts an undeclared job that knows only the new addresses, and opens a session for each write. */
function startJob(stage: Stage) {
  const acknowledged: string[] = [];
  const stopping = new AbortController();
  const write = async (name: string) => {
    const session = await openNativeSession(stage.lab.inventory.new, { connectWithinMs: 8_000 });
    await session
      .create(`/${name}`, "")
      .then(() => acknowledged.push(name))
      .finally(() => session.close());
  };
  const running = (async () => {
    for (let count = 0; !stopping.signal.aborted; count++) {
      // The job's attempts are meant to fail while the target is closed.
      await write(`job-${count}`).catch(() => undefined);
      await sleep(2_000);
    }
  })();
  return { acknowledged, stop: () => (stopping.abort(), running) };
}

/** Expects `destroy` to roll back and leave the target closed while a job runs, and then stops the job. */
async function expectJobToKeepTargetClosed(stage: Stage): Promise<void> {
  const job = startJob(stage);
  try {
    const refusal = expectRefusal(await stage.pulumi.destroy());
    expect(refusal).toMatch(/still uses the new addresses: \d+\.\d+.*\[hand-back-client-remains\]/s);
    expect(await listServerPids(stage)).toEqual(["", "", ""]);
  } finally {
    await job.stop();
  }
  expect(job.acknowledged.length).toBeGreaterThan(0);
  expect(await readChildren(stage.lab.inventory.old, "/")).toEqual(expect.arrayContaining(job.acknowledged));
}

async function expectDestroyToHandBack(stage: Stage): Promise<void> {
  expectSuccess(await stage.pulumi.destroy());
  expect(await listTargetZnodes(stage)).toEqual(["zookeeper"]);
  expect(await findForwardingLeftovers(stage.lab)).toEqual([]);
}

describe("a target that was installed by hand", () => {
  const stage = useStage({ scenario: "zookeeper", layout: "unit", znodes: 50 });
  let files: string[];
  let pids: string[];
  beforeAll(async () => {
    await installTargetByHand(stage);
    [files, pids] = await Promise.all([hashOwnersFiles(stage), listServerPids(stage)]);
  });

  test("swapped sides are refused", async () => {
    configure(stage, (config) => {
      const { source, target } = config as Record<string, Side>;
      Object.assign(config, { source: { hosts: target!.hosts }, target: { hosts: source!.hosts } });
    });
    expect(expectRefusal(await stage.pulumi.preview())).toMatch(/are not swapped.*\[target-has-data\]/);
  });

  test("init asks for no release, and its file passes the preview", async () => {
    expect(await runInit(stage)).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(`Target: ZooKeeper ${RECOMMENDED_VERSION}.*\n- it runs already`),
    });
    await setConfig(stage, "reports", stage.pulumi.reports);
    const preview = expectSuccess(await stage.pulumi.preview());
    expect(preview).toContain("suspend the tool that manages the target");
    expect(preview).not.toContain("ZooKeeperEnsemble");
  });

  test("a client and a znode that it has gained since are refused, and stay", async () => {
    await withZooKeeperSession(stage.lab.inventory.new, async (client) => {
      await client.create("/theirs", "kept");
      const refusal = expectRefusal(await stage.pulumi.up());
      for (const code of ["[target-has-clients]", "[target-has-data]"]) expect(refusal).toContain(code);
      expect(String((await client.get("/theirs")).data)).toBe("kept");
      await client.remove("/theirs");
    });
    expect(await listServerPids(stage)).toEqual(pids);
  });

  test("the data and a session move there and back, and destroy hands it back as it was", async () => {
    await setConfig(stage, "options.rehearseRollback", "false");
    const load = await stage.startLoad({ inserts: 0 });
    await withZooKeeperSession(stage.lab.inventory.old, async (client) => {
      await client.create("/mine", "", "ephemeral");
      expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
      await stage.expectNoWritesLost("new");
      expect(await readMemberships(stage.lab.inventory.new)).toEqual(
        Array(3).fill(expect.stringContaining(stage.new[0]!.address)),
      );
      expect(await stage.runCli("status")).toMatchObject({ code: 0 });
      expect(await stage.runCli("backup", join(stage.pulumi.folder, "backup"))).toMatchObject({ code: 0 });

      expectSuccess(await stage.pulumi.destroy());
      await stage.expectNoWritesLost("old");
      expect(await client.get("/mine")).toMatchObject({ ephemeral: true });
      expect(await readMemberships(stage.lab.inventory.old)).toEqual(["", "", ""]);
    });
    await load.end();
    expect(await listTargetZnodes(stage)).toEqual(["zookeeper"]);
    expect(await findForwardingLeftovers(stage.lab)).toEqual([]);
    expect(await hashOwnersFiles(stage)).toEqual(files);
  });

  test("after another migration, it stays closed while an undeclared job writes all the time, despite acceptForeignClients", async () => {
    await setConfig(stage, "options.acceptForeignClients", "true");
    expectSuccess(await stage.pulumi.up());
    await expectJobToKeepTargetClosed(stage);
  });

  test("the silent job counts as gone, but after another client's single visit, it stays closed until the operator vouches for that client", async () => {
    // Clients are told apart by their addresses, so the visitor must not run on this machine, as the job did.
    const visitor = stage.new[0]!;
    const zkCli = `/usr/local/zk/bin/zkCli.sh -server ${stage.new[1]!.address}:${ZK_CLIENT_PORT}`;
    await stage.lab.host(visitor.name).exec(["sh", "-c", `printf '%s\\n' 'create /nightly' quit | ${zkCli}`]);
    expect(await readChildren(stage.lab.inventory.old, "/")).toContain("nightly");

    const refusal = expectRefusal(await stage.pulumi.destroy());
    expect(refusal).toContain("[hand-back-client-may-return]");
    const namedClients = [...refusal.matchAll(/(\S+)\s+\(last\s+seen/g)].map(([, client]) => client);
    expect([...new Set(namedClients)]).toEqual([visitor.address]);

    await setConfig(stage, "active", "source");
    await setConfig(stage, "options.acceptLoss", readLossTokens(refusal)[0]!);
    expectSuccess(await stage.pulumi.up());
    await expectDestroyToHandBack(stage);
  });
});

describe("a target that is reconfigured dynamically, and has had more elections than the source", () => {
  const stage = useStage({ scenario: "zookeeper", systemd: true, znodes: 50 });
  const superDigest = `super:${createHash("sha1").update("super:pw").digest("base64")}`;
  const settings = ["reconfigEnabled=true", `DigestAuthenticationProvider.superDigest=${superDigest}`];
  beforeAll(() => installTargetByHand(stage, { settings, epoch: 20 }));

  /** Commits the same members again as their owner, and expects every server to adopt the new version. */
  async function expectReconfigToWork(): Promise<void> {
    const readDynamicFiles = () =>
      Promise.all(
        stage.new.map(async ({ name }) => {
          const { stdout } = await stage.lab
            .host(name)
            .exec(["grep", "^dynamicConfigFile=", "/etc/zk/zoo.cfg"]);
          return stdout.trim().split("=")[1];
        }),
      );
    const [before] = await readDynamicFiles();
    const commands = `printf '%s\\n' 'addauth digest super:pw' 'reconfig -file ${before}' quit`;
    await stage.lab.host(stage.new[0]!.name).exec(["sh", "-c", `${commands} | /usr/local/zk/bin/zkCli.sh`]);
    await pollUntil("a new configuration on every server", async () =>
      (await readDynamicFiles()).includes(before) ? `one still has ${before}` : undefined,
    );
  }

  test("its owner's reconfig works after a move by snapshot", async () => {
    configure(stage, (config) => {
      const options = { strategy: "snapshot", acceptForeignClients: true, rehearseRollback: false };
      config["options"] = { ...(config["options"] as object), ...options };
    });
    expectSuccess(await stage.pulumi.up());
    await expectReconfigToWork();
  });

  test("it stays closed while a job dials its stopped servers, and reconfig works after the hand-back", async () => {
    await expectJobToKeepTargetClosed(stage);
    await expectDestroyToHandBack(stage);
    await expectReconfigToWork();
  });
});

// test/e2e/pegasus/pegasus-shared-target.test.ts rolls back from such a target, and hands it back.
describe("a target that serves another application", () => {
  const stage = useStage({ scenario: "pegasus", systemd: true, znodes: 50 });
  beforeAll(() => installTargetByHand(stage));

  test("Pegasus moves there with the file from init, and that application notices nothing", async () => {
    const pegasus = new PegasusCluster(stage.lab);
    const state = await pegasus.readStateOnceHealthy();
    const observeTarget = () => Promise.all([hashOwnersFiles(stage), listServerPids(stage)]);
    const before = await observeTarget();
    await withZooKeeperSession(stage.lab.inventory.new, async (client) => {
      await client.create("/theirs", "", "ephemeral");
      const answers = listPegasusAnswers(stage.lab.inventory);
      expect(await runInit(stage, "--set", ...answers)).toMatchObject({
        code: 0,
        stdout: expect.stringContaining(`So only ${PEGASUS_ROOT} is copied`),
      });
      await setConfig(stage, "reports", stage.pulumi.reports);

      const taken = ["/pegasus", PEGASUS_ROOT, `${PEGASUS_ROOT}/theirs`];
      for (const path of taken) await client.create(path, "");
      expect(expectRefusal(await stage.pulumi.up())).toContain("[target-root-in-use]");
      for (const path of taken.toReversed()) await client.remove(path);

      expectSuccess(await stage.pulumi.up());
      await pegasus.expectHealthyOnEnsemble("new", state);
      expect(await client.get("/theirs")).toMatchObject({ ephemeral: true });
      expect(await listTargetZnodes(stage)).toEqual(["pegasus", "theirs", "zookeeper"]);
    });
    expect(await observeTarget()).toEqual(before);
  });
});

describe("a target from Debian's packages, under ClickHouse's load", () => {
  const stage = useStage({ systemd: true, znodes: 50 });
  let files: string[];
  let standby: StandbyProcess | undefined;
  afterAll(() => standby?.kill());
  beforeAll(async () => {
    await installTargetFromDebian(stage);
    files = await hashOwnersFiles(stage);
  });

  async function runUp(settings: object): Promise<string> {
    configure(stage, (config) => Object.assign(config, settings), { withLoad: true, rehearses: false });
    return expectSuccess(await stage.pulumi.up());
  }

  test("a standby prepares the migration", async () => {
    await stage.startLoad();
    const pids = await listServerPids(stage);
    await runUp({ active: "source" });
    expect(await listServerPids(stage)).toEqual(pids);
    standby = new StandbyProcess(stage.pulumi);
    await standby.waitUntilReady();
    expect(await runUp({ active: "target" })).toContain("continuing the standby");
    await stage.expectNoWritesLost("new");
  });

  test("it is rolled back, and migrated again", async () => {
    await runUp({ active: "source" });
    await stage.expectNoWritesLost("old");
    await runUp({ active: "target" });
    await stage.expectNoWritesLost("new");
  });

  test("after finalizing, nothing of ours runs there, and the owner's files are identical", async () => {
    expect(await runUp({ finalized: true })).toMatch(/DONE +the migration is finalized/);
    await stage.expectNoWritesLost("new");
    expect(await findForwardingLeftovers(stage.lab)).toEqual([]);
    for (const { name } of stage.new)
      expect((await stage.lab.host(name).exec(["pgrep", "-af", "pulumi-zookeeper"])).stdout).toBe("");
    expect(await hashOwnersFiles(stage)).toEqual(files);
  });
});
