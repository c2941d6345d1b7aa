/** Tests rolling changes to a serving ensemble while a client keeps writing, and repairs after manual edits. */
import { setTimeout as sleep } from "node:timers/promises";
import { queryServerMode } from "../../lab/old-zookeeper";
import { getLabJvmFlags, ZK_DATA_DIR, ZK_DATA_LOG_DIR, type HostSpec } from "../../lab/layout";
import { pollUntil } from "../../lab/wait";
import { withZooKeeperSession } from "../direct/tree";
import { expectSuccess, buildPulumiTargetFlags, expectRefusal } from "../harness/expect";
import { SessionWriter } from "../../lab/load/session-writer";
import { useStage } from "../harness/stage";
import { readLossTokens } from "../../loss-tokens";

const stage = useStage({ scenario: "zookeeper", znodes: 0 });
const ENSEMBLE = buildPulumiTargetFlags("ZooKeeperEnsemble");
const HOME = "/opt/zookeeper/apache-zookeeper-3.7.1-bin";
const ZOO_CFG = `${HOME}/conf/zoo.cfg`;

beforeAll(async () => expectSuccess(await stage.pulumi.up(ENSEMBLE)));

test("a hand-edited zoo.cfg and a dead server are shown by refresh, and fixed by up", async () => {
  const [edited, dead] = stage.new.map(({ name }) => stage.lab.host(name));
  if (!edited || !dead) throw new Error("no hosts");
  const original = (await edited.exec(["cat", ZOO_CFG])).stdout;
  expect(original).toMatch(/^tickTime=2000$/m);
  await edited.exec(["sed", "-i", "s/^tickTime=.*/tickTime=3000/", ZOO_CFG]);
  await dead.exec(["pkill", "-KILL", "-f", "QuorumPeerMain"]);

  const shown = expectSuccess(await stage.pulumi.refresh(["--diff", ...ENSEMBLE]));
  expect(shown).toContain(`${edited.name}: ${ZOO_CFG} was changed`);
  expect(shown).toContain(`${dead.name}: not running`);

  expectSuccess(await stage.pulumi.up(ENSEMBLE));
  expect((await edited.exec(["cat", ZOO_CFG])).stdout).toBe(original);
  expect((await Promise.all(stage.new.map(queryServerMode))).sort()).toEqual([
    "follower",
    "follower",
    "leader",
  ]);
  expectSuccess(await stage.pulumi.up(["--expect-no-changes", ...ENSEMBLE]));

  stage.configure(
    (config) => ((config.target as { myIds: object }).myIds = { "zk-new1": 3, "zk-new2": 2, "zk-new3": 1 }),
  );
  const ids = expectRefusal(await stage.pulumi.preview(ENSEMBLE));
  expect(ids).toContain("myIds: found zk-new1=3, zk-new3=1; expected zk-new1=1, zk-new3=3, as installed");
  stage.configure((config) => {
    const { hosts } = config.target as { hosts: Record<string, unknown> };
    hosts["zk-new0"] = hosts["zk-new3"];
    delete hosts["zk-new3"];
  });
  expect(expectSuccess(await stage.pulumi.preview(ENSEMBLE))).toMatch(/Keep +ZooKeeper 3.7.1 on zk-new0/);
});

test("two wiped members are started only with consent, and get the data of the third", async () => {
  await withZooKeeperSession(stage.lab.inventory.new, (client) => client.create("/kept", ""));
  for (const { name } of stage.new)
    await stage.lab.host(name).exec(["pkill", "-KILL", "-f", "QuorumPeerMain"]);
  for (const { name } of stage.new.slice(0, 2))
    await stage.lab.host(name).exec(["sh", "-c", `rm -rf ${ZK_DATA_DIR}/* ${ZK_DATA_LOG_DIR}/*`]);

  const preview = expectRefusal(await stage.pulumi.preview(["--refresh", ...ENSEMBLE]));
  expect(preview).toContain(
    "a majority of the members has no data (zk-new1 has no data, zk-new2 has no data)",
  );
  stage.configure((config) =>
    Object.assign(config.target as object, { acceptLoss: readLossTokens(preview) }),
  );
  expectSuccess(await stage.pulumi.up(ENSEMBLE));

  expect(await withZooKeeperSession(stage.lab.inventory.new, (client) => client.children("/"))).toContain(
    "kept",
  );
  stage.configure();
  expectSuccess(await stage.pulumi.up(ENSEMBLE));
});

test("a change that keeps servers from joining is undone on the first server, even when retried", async () => {
  const readSortedServerModes = async () => (await Promise.all(stage.new.map(queryServerMode))).sort();
  // With a nonexistent SOCKS proxy, a server starts but cannot reach its peers.
  const flags = [...getLabJvmFlags("target"), "-DsocksProxyHost=127.0.0.1"];
  stage.configure((config) => Object.assign((config.target as { jvm: object }).jvm, { flags }));
  for (let times = 0; times < 2; times++) {
    const output = expectRefusal(await stage.pulumi.up(ENSEMBLE));
    expect(output).toContain("wait for one leader and 2 synced followers: ");
    expect(output).toContain("has its previous files back");
    expect(await readSortedServerModes()).toEqual(["follower", "follower", "leader"]);
  }
  stage.configure((config) => Object.assign(config.target as object, { zooCfg: { maxClientCnxns: "60" } }));
  expectSuccess(await stage.pulumi.up(ENSEMBLE));
  expect(await readSortedServerModes()).toEqual(["follower", "follower", "leader"]);
});

test("changing the heap and log directory restarts the followers first, and keeps the quorum and all sessions", async () => {
  const writer = await SessionWriter.start(stage.lab.inventory.new);
  const watch = trackMinimumRunningServers();
  const initialModes = await Promise.all(stage.new.map(queryServerMode));
  stage.configure((config) => {
    const jvm = { initialHeap: "256m", maxHeap: "640m", flags: getLabJvmFlags("target") };
    Object.assign(config.target as object, { jvm, logDir: "/var/log/zk" });
  });
  const up = await stage.pulumi.up(ENSEMBLE);
  const fewest = await watch.end();
  const { acknowledged, longestGapMs, missing, lost } = await writer.end();
  // Deduplicates the stop lines by host, because each is printed in the plan, when it happens, and in the summary.
  const lines = expectSuccess(up).matchAll(/(zk-new\d) +stop \((\w+)\)/g);
  const stopped = [...new Map([...lines].map(([, host = "", mode = ""]) => [host, mode]))];

  const leader = stage.new[initialModes.indexOf("leader")]?.name;
  expect(stopped.map(([, mode]) => mode)).toEqual(["follower", "follower", "leader"]);
  expect(stopped[2]?.[0]).toBe(leader);
  expect(fewest).toBe(2);
  console.log(
    `${acknowledged} writes acknowledged, longest gap ${longestGapMs} ms, at least ${fewest} of 3 servers ran`,
  );
  expect({ missing, lost }).toEqual({ missing: [], lost: "" });

  for (const { name } of stage.new) {
    const { stdout } = await stage.lab.host(name).exec(["pgrep", "-fa", "QuorumPeerMain"]);
    expect(stdout).toContain("-Xmx640m");
    expect((await stage.lab.host(name).exec(["test", "-s", "/var/log/zk/zookeeper.log"])).code).toBe(0);
  }
});

test("up reinstalls after a killed destroy, and destroy warns about an ensemble whose creation was killed", async () => {
  // Kills `destroy` once the release is gone from one host. The other hosts may or may not still have the release.
  await runPulumiAndKillMidway(["destroy", ...ENSEMBLE], (installed) => installed < stage.new.length);
  expect((await listInstalledHosts()).length).toBeLessThan(stage.new.length);
  expectSuccess(await stage.pulumi.up(ENSEMBLE));
  expect((await Promise.all(stage.new.map(queryServerMode))).sort()).toEqual([
    "follower",
    "follower",
    "leader",
  ]);
  expectSuccess(await stage.pulumi.up(["--expect-no-changes", ...ENSEMBLE]));
  expectSuccess(await stage.pulumi.destroy(ENSEMBLE));

  await runPulumiAndKillMidway(["up", ...ENSEMBLE], (installed) => installed > 0);
  const { output } = await stage.pulumi.destroy();
  expect(output).toContain("interrupted while creating");
  expect(await listInstalledHosts()).not.toHaveLength(0);
  expectSuccess(await stage.pulumi.up(ENSEMBLE));
  expectSuccess(await stage.pulumi.destroy());
  expect(await listInstalledHosts()).toHaveLength(0);
});

/** Runs a Pulumi command, and kills the CLI and the provider once `isDue` accepts the number of installed hosts. */
async function runPulumiAndKillMidway(
  command: readonly string[],
  isDue: (installed: number) => boolean,
): Promise<void> {
  const run = stage.pulumi.start([...command, "--yes", "--skip-preview"]);
  await pollUntil(
    "a host has changed",
    async () => (isDue((await listInstalledHosts()).length) ? undefined : run.output),
    120_000,
  );
  run.end();
  await run.done;
  expectSuccess(await stage.pulumi.run(["cancel", "--yes"]));
}

/** Returns the target hosts on which the release is installed. */
async function listInstalledHosts(): Promise<HostSpec[]> {
  const found = await Promise.all(
    stage.new.map(({ name }) => stage.lab.host(name).exec(["test", "-e", HOME])),
  );
  return stage.new.filter((_, index) => found[index]?.code === 0);
}

/** Polls how many target servers are running. `end` stops polling and returns the lowest count. */
function trackMinimumRunningServers(): { end(): Promise<number> } {
  let isWatching = true;
  let fewest = Infinity;
  const countRunningServersOnHost = async ({ name }: HostSpec) =>
    (await stage.lab.host(name).exec(["pgrep", "-f", "QuorumPeerMain"])).code === 0 ? 1 : 0;
  const loop = (async () => {
    while (isWatching) {
      const running = await Promise.all(stage.new.map(countRunningServersOnHost));
      fewest = Math.min(
        fewest,
        running.reduce<number>((sum, count) => sum + count, 0),
      );
      await sleep(100);
    }
  })();
  return {
    async end() {
      isWatching = false;
      await loop;
      return fewest;
    },
  };
}
