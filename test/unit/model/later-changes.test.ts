/** Tests the rollback after the data or the old hosts have changed in the weeks since the migration. */
import "./operator";
import { listFilesScript } from "../../../core/zookeeper/server/data/data-directory";
import { getMembers, isServing, LAYOUTS, type ServerMachine } from "./cluster";
import { parseCommand, parseSequence } from "./explorer/sequence";
import { createSimulator, type Simulation } from "./explorer/simulation";
import { getScriptModel, modelScript } from "./script-models";
import { electLeaders, writeSnapshot } from "./zookeeper";

const ROLL_BACK = parseCommand("up active=source");
const simulate = createSimulator({ property: "durability" });

async function migrate(): Promise<Simulation> {
  const simulation = await simulate(parseSequence("default; up active=target"));
  expect(simulation.failures).toEqual([]);
  return simulation;
}

function listServingOldServers({ driver }: Simulation): string {
  const serving = getMembers(driver.cluster, "source").filter(isServing);
  return serving.map(({ name }) => name).join(" ");
}

function previewRollback({ driver, configuration }: Simulation) {
  return driver.preview({ configuration: { ...configuration, active: "source" } });
}

function changeOldHosts({ driver }: Simulation, count: number, change: Partial<ServerMachine>): void {
  for (const server of getMembers(driver.cluster, "source").slice(0, count)) Object.assign(server, change);
}

describe.each([
  ["Java is removed", "lacksJava", "[source-java-missing]"],
  ["the disk is full", "isDiskFull", "[source-disk-too-full]"],
])("if %s", (_, fault, code) => {
  test("on most old hosts, status and the rollback refuse until that is repaired", async () => {
    const simulation = await migrate();
    const { driver } = simulation;
    changeOldHosts(simulation, 2, { [fault]: true });

    const critical = { level: "critical", text: expect.stringContaining(code) };
    expect(await driver.status()).toMatchObject(critical);
    expect(await driver.status({ rollback: true })).toMatchObject({
      ...critical,
      rollback: { state: "refused" },
    });
    expect((await previewRollback(simulation)).error).toContain(code);

    changeOldHosts(simulation, 2, { [fault]: false });
    expect(await driver.status({ rollback: true })).toMatchObject({
      level: "ok",
      rollback: { state: "possible", strategy: "live", forwards: true },
    });
    await simulation.run(ROLL_BACK);
    expect(listServingOldServers(simulation)).toBe("zk-old1 zk-old2 zk-old3");
  });

  test("on one old host, status and the preview warn, and the rollback does without it", async () => {
    const simulation = await migrate();
    const { driver } = simulation;
    changeOldHosts(simulation, 1, { [fault]: true });

    const warning = { level: "warning", text: expect.stringContaining(code) };
    expect(await driver.status()).toMatchObject(warning);
    expect(await driver.status({ rollback: true })).toMatchObject({
      ...warning,
      rollback: { state: "possible", strategy: "snapshot" },
    });
    expect((await previewRollback(simulation)).output["data"]).toContain(code);

    await simulation.run(ROLL_BACK);
    expect(listServingOldServers(simulation)).toBe("zk-old2 zk-old3");
  });
});

test.each(["source", "target"] as const)(
  "if a host of the %s loses Python, status and the rollback refuse",
  async (side) => {
    const simulation = await migrate();
    const { driver } = simulation;
    const server = getMembers(driver.cluster, side)[1]!;
    server.lacksPython = true;

    const text = expect.stringMatching(
      new RegExp(`${server.name}.*apt-get install python3.*python-missing`, "s"),
    );
    expect(await driver.status()).toMatchObject({ level: "critical", text });
    expect(await driver.status({ rollback: true })).toMatchObject({ text, rollback: { state: "refused" } });
    expect((await previewRollback(simulation)).error).toEqual(text);

    server.lacksPython = false;
    await simulation.run(ROLL_BACK);
    expect(listServingOldServers(simulation)).toBe("zk-old1 zk-old2 zk-old3");
  },
);

test("the first preview refuses a new host without Python, before the target is installed", async () => {
  const { driver, configuration } = await simulate(parseSequence("default"));
  getMembers(driver.cluster, "target")[0]!.lacksPython = true;
  const { error } = await driver.preview({ configuration: { ...configuration, active: "target" } });
  expect(error).toMatch(/zk-new1.*\[python-missing\]/s);
});

test("status --rollback reports a refusal that only the rollback's full checks find", async () => {
  const { driver } = await migrate();
  const { disk } = getMembers(driver.cluster, "source")[0]!;
  for (const path of disk.listByAge(/\/myid/)) disk.remove(path);
  expect(await driver.status({ rollback: true })).toMatchObject({
    level: "critical",
    text: expect.stringMatching(/a rollback would be refused.*\[myid-missing\]/),
  });
});

test.each([
  ["default; up active=target; up active=source", "source active"],
  ["default; up active=target; up finalized=true", "finalized"],
])("after %s, status --rollback ignores the old hosts' Java", async (sequence, state) => {
  const simulation = await simulate(parseSequence(sequence));
  changeOldHosts(simulation, 3, { lacksJava: true });
  expect(await simulation.driver.status({ rollback: true })).toMatchObject({
    level: "ok",
    rollback: { state },
  });
});

describe("if the old servers need five minutes to join", () => {
  const listFiles = getScriptModel(listFilesScript);
  afterEach(() => modelScript(listFilesScript, listFiles));

  /** @param snapshotBytes the size that the old hosts report for their snapshots while the servers load them */
  async function rollBackSlowly(snapshotBytes: number): Promise<string> {
    const simulation = await migrate();
    const { cluster } = simulation.driver;
    modelScript(listFilesScript, (context, params) => {
      const { snapshots, logs } = listFiles(context, params);
      const isLoading = cluster.isElectionHeld && context.server.side === "source" && context.server.process;
      return {
        logs,
        snapshots: isLoading ? snapshots.map(({ name }) => ({ name, bytes: snapshotBytes })) : snapshots,
      };
    });
    const elect = () => {
      cluster.isElectionHeld = false;
      electLeaders(cluster);
    };
    let election: NodeJS.Timeout | undefined;
    cluster.isElectionHeld = true;
    // The timer is set during `up`, because the end of the preview clears all timers.
    await simulation.run(ROLL_BACK, () => void (election ??= setTimeout(elect, 300_000)));
    return listServingOldServers(simulation);
  }

  test("a tree that has grown to 800 MB goes back", async () => {
    expect(await rollBackSlowly(800e6)).toBe("zk-old1 zk-old2 zk-old3");
  });

  test("the rollback of a small tree is given up", async () => {
    expect(await rollBackSlowly(1e6)).toBe("");
  });
});

test("status --rollback finds a container znode that the source cannot store", async () => {
  const { driver } = await migrate();
  for (const { disk, process } of getMembers(driver.cluster, "target").filter(isServing)) {
    const { tree } = process!;
    writeSnapshot(disk, LAYOUTS.target.dataDir, {
      ...tree,
      counter: { ...tree.counter!, isContainer: true },
    });
  }
  expect(await driver.status({ rollback: true })).toMatchObject({
    text: expect.stringMatching(/makeZnodesPersistent.*znode-kind-unsupported/),
    rollback: { state: "refused" },
  });
});
