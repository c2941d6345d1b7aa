/** A target that somebody else runs is never disturbed while it is in use, and is handed back as it was. */
import "./operator";
import { CommandFailed } from "../../../core/engine/errors";
import { formatStatusRows } from "../../../core/operations/migration/status/result";
import { stopScript } from "../../../core/zookeeper/server/stop-server";
import { readLossTokens } from "../../loss-tokens";
import { EMPTY_TREE } from "./data-files";
import { createSimulator, type Simulation } from "./explorer/simulation";
import { CONSUMER_CONFIG, reconnectConsumer } from "./clients";
import {
  getClientAddresses,
  getMembers,
  isDisabled,
  isServing,
  LAYOUTS,
  SERVER_CONFIG,
  type Cluster,
} from "./cluster";
import { applyEvent } from "./explorer/events";
import { parseCommand, parseSequence } from "./explorer/sequence";
import { ModelHost } from "./model-host";
import { electLeaders, writeSnapshot } from "./zookeeper";

const simulate = createSimulator();
const OWNERS_VERSION = 77;

async function open(text: string): Promise<Simulation> {
  const stack = await simulate(parseSequence(text));
  expect(stack.failures).toEqual([]);
  return stack;
}

/** Runs the move without a preview of its own, and changes the hosts when it first reaches a point. @returns its error */
async function move(
  { driver, configuration }: Simulation,
  point: RegExp,
  change: (cluster: Cluster) => void,
): Promise<string> {
  let isChanged = false;
  const { error } = await driver.up({ configuration: { ...configuration, active: "target" } }, (reached) => {
    if (isChanged || !point.test(reached)) return undefined;
    isChanged = true;
    change(driver.cluster);
    return undefined;
  });
  expect(isChanged).toBe(true);
  return error;
}

const listRunning = (cluster: Cluster) => getMembers(cluster, "target").filter(({ launch }) => launch);
const listProcesses = (cluster: Cluster) => listRunning(cluster).map(({ process }) => process?.identity);

function addZnode(cluster: Cluster, servers = listRunning(cluster)): void {
  for (const server of servers) {
    const process = server.process!;
    const tree = { ...process.tree, counter: { version: OWNERS_VERSION, mzxid: 0n } };
    server.process = { ...process, tree };
    writeSnapshot(server.disk, LAYOUTS.target.dataDir, tree);
  }
}

function addClient(cluster: Cluster): void {
  cluster.consumer.process = { pid: 4_000, servers: getClientAddresses(cluster, "target") };
  reconnectConsumer(cluster);
}

/** Returns the version of the znode on each server that serves and is not blocked. */
function listServedVersions(cluster: Cluster): (number | "none")[] {
  return listRunning(cluster)
    .filter((server) => isServing(server) && !server.portRule && !isDisabled(server))
    .map(({ process }) => process!.tree.counter?.version ?? "none");
}

describe.each(["live", "snapshot"])("with the strategy %s", (strategy) => {
  const REVIEWED = `existing=true strategy=${strategy}; up`;

  test.each([
    ["a znode", addZnode, "[target-has-data]"],
    ["a client", addClient, "[target-has-clients]"],
  ])(
    "a target that has gained %s since the checks is refused, and no server is stopped",
    async (_, change, code) => {
      const stack = await open(REVIEWED);
      const before = listProcesses(stack.driver.cluster);
      expect(await move(stack, /^intent take over/, change)).toContain(code);
      expect(listProcesses(stack.driver.cluster)).toEqual(before);
      expect(listServedVersions(stack.driver.cluster)).toHaveLength(3);
    },
  );

  test("a znode that is written just before the servers stop is found in their files, and served again", async () => {
    const stack = await open(REVIEWED);
    const { cluster } = stack.driver;
    const { checkInvariants } = cluster;
    const writeAtFirstStop = () => {
      cluster.checkInvariants = () => {
        if (!listRunning(cluster).some((server) => isDisabled(server))) return;
        cluster.checkInvariants = checkInvariants;
        for (const { disk } of listRunning(cluster))
          writeSnapshot(disk, LAYOUTS.target.dataDir, {
            ...EMPTY_TREE,
            counter: { version: OWNERS_VERSION, mzxid: 0n },
          });
      };
    };
    expect(await move(stack, /^intent take over/, writeAtFirstStop)).toContain("[target-has-data]");
    expect(listServedVersions(cluster)).toEqual([OWNERS_VERSION, OWNERS_VERSION, OWNERS_VERSION]);
  });

  test("a setting that the owner's tool changes during the move is noticed, and the target is handed back", async () => {
    const stack = await open(REVIEWED);
    const reconfigure = (cluster: Cluster) => {
      for (const { disk } of listRunning(cluster))
        disk.write(SERVER_CONFIG, `${String(disk.read(SERVER_CONFIG))}\nskipACL=yes`);
    };
    expect(await move(stack, /^intent take over/, reconfigure)).toMatch(
      /skipACL.*\[target-settings-changed\]/s,
    );
    expect(stack.driver.ledger.side).toBe("source");
    expect(listServedVersions(stack.driver.cluster)).toEqual(["none", "none", "none"]);
  });
});

test.each([
  ["a znode", addZnode, "[target-has-data]"],
  ["a client", addClient, "[target-has-clients]"],
])("the preview and standby refuse a target with %s", async (_, change, code) => {
  const stack = await open("existing=true; up");
  const { cluster } = stack.driver;
  const before = listProcesses(cluster);
  change(cluster);
  expect((await stack.driver.startStandby()).error).toContain(code);
  expect((await stack.perform(parseCommand("preview active=target"))).preview?.error).toContain(code);
  expect(listProcesses(cluster)).toEqual(before);
});

test.each([
  [1000, 1000],
  [100, 120],
])("if the source's maxClientCnxns is %d, the preview advises only %d", async (limit, advised) => {
  const stack = await open("existing=true");
  for (const { disk } of getMembers(stack.driver.cluster, "source"))
    disk.write(SERVER_CONFIG, `${String(disk.read(SERVER_CONFIG))}\nmaxClientCnxns=${limit}\n`);
  const { preview } = await stack.perform(parseCommand("preview active=target"));
  const text = Object.values(preview!.output).join("\n");
  expect(text).toMatch(/share\s+that\s+limit/);
  expect(text.match(/(?<=put\s+maxClientCnxns=)\d+/g)).toEqual([String(advised)]);
});

test("a server whose stop command has failed is handed back able to restart", async () => {
  const { driver, configuration } = await open("existing=true; up");
  const exec = Reflect.get(ModelHost.prototype, "exec");
  const spy = jest.spyOn(ModelHost.prototype, "exec").mockImplementation(async function (
    this: ModelHost,
    ...call
  ) {
    if (this.name !== "zk-new1" || call[0].name !== stopScript.name) return exec.apply(this, call);
    throw new CommandFailed(this.name, call[0].name, { code: 1, output: "Access denied" });
  });
  try {
    const { error } = await driver.up({ configuration: { ...configuration, active: "target" } });
    expect(error).toContain("Access denied");
  } finally {
    spy.mockRestore();
  }
  expect(listServedVersions(driver.cluster)).toEqual(["none", "none", "none"]);
});

test("a target that was handed back and is used since is refused by the same stack", async () => {
  const stack = await open("existing=true; up; standby; discard-standby");
  const { cluster } = stack.driver;
  addZnode(cluster);
  const before = listProcesses(cluster);
  expect(
    (await stack.driver.up({ configuration: { ...stack.configuration, active: "target" } })).error,
  ).toContain("[target-has-data]");
  expect((await stack.driver.destroy()).error).toBe("");
  expect(listProcesses(cluster)).toEqual(before);
  expect(listServedVersions(cluster)).toEqual([OWNERS_VERSION, OWNERS_VERSION, OWNERS_VERSION]);
});

describe.each([
  ["after a rollback", "up active=source"],
  ["during the hand-back", "destroy @ intent restore own data#1 @ kill"],
])("an outdated copy that is enabled by hand %s", (_, rollback) => {
  test.each(["destroy", "up active=source"])(
    "is refused by %s, until it is disabled again",
    async (command) => {
      const stack = await open(`existing=true; up; up active=target; ${rollback}`);
      const { cluster } = stack.driver;
      const quorum = ["zk-new1", "zk-new2"];
      applyEvent(cluster, { name: "enable", args: quorum });
      electLeaders(cluster);
      const { preview, outcome } = await stack.perform(parseCommand(command));
      expect((outcome ?? preview)?.error).toContain("[target-serves-again]");
      expect(listServedVersions(cluster)).toHaveLength(quorum.length);

      applyEvent(cluster, { name: "disable", args: quorum });
      expect((await stack.driver.destroy()).error).toBe("");
      expect(listServedVersions(cluster)).toEqual(["none", "none", "none"]);
    },
  );
});

test("an interrupted hand-back leaves a target alone that its owner has reset and uses again", async () => {
  const { driver } = await open(
    "existing=true; up; up active=target; destroy @ intent restore own data#1 @ kill",
  );
  resetTarget(driver.cluster);
  addZnode(driver.cluster);
  expect((await driver.destroy()).error).toBe("");
  expect(listServedVersions(driver.cluster)).toEqual([OWNERS_VERSION, OWNERS_VERSION, OWNERS_VERSION]);
});

/** Does what an owner would, to start over with empty servers. */
function resetTarget(cluster: Cluster): void {
  const hosts = getMembers(cluster, "target").map(({ name }) => name);
  applyEvent(cluster, { name: "enable", args: hosts });
  for (const server of getMembers(cluster, "target")) server.portRule = undefined;
  applyEvent(cluster, { name: "wipe", args: hosts });
  electLeaders(cluster);
}

describe.each([
  ["a standby", "existing=true; up; standby", "discard-standby"],
  [
    "a move that was killed early",
    "existing=true; up; up active=target @ intent seed#1 @ kill",
    "up active=source",
  ],
  [
    "a move by snapshot",
    "existing=true strategy=snapshot; up; up active=target @ intent tail#1 @ kill",
    "up active=source",
  ],
])("the undo of %s leaves a target alone that its owner has reset", (_, text, undo) => {
  const OWNERS_VERSIONS = [OWNERS_VERSION, OWNERS_VERSION, OWNERS_VERSION];
  let stack: Simulation;
  let cluster: Cluster;
  beforeEach(async () => {
    stack = await open(text);
    ({ cluster } = stack.driver);
    resetTarget(cluster);
  });

  async function runUndo(): Promise<void> {
    const { preview, outcome } = await stack.perform(parseCommand(undo));
    expect((outcome ?? preview)?.error).toBe("");
  }

  async function expectUndoToSpareProcesses(): Promise<void> {
    const before = listProcesses(cluster);
    await runUndo();
    expect(listProcesses(cluster)).toEqual(before);
  }

  test("and uses again", async () => {
    addZnode(cluster);
    await expectUndoToSpareProcesses();
    expect(listServedVersions(cluster)).toEqual(OWNERS_VERSIONS);
  });

  test("and that is still empty", async () => {
    await expectUndoToSpareProcesses();
    expect(listServedVersions(cluster)).toEqual(["none", "none", "none"]);
  });

  test("and that has a later snapshot than the seed", async () => {
    addZnode(cluster);
    for (const { disk, process } of listRunning(cluster))
      writeSnapshot(disk, LAYOUTS.target.dataDir, { ...process!.tree, zxid: 99n << 32n });
    await expectUndoToSpareProcesses();
    expect(listServedVersions(cluster)).toEqual(OWNERS_VERSIONS);
  });

  test("and has stopped", async () => {
    addZnode(cluster);
    for (const server of listRunning(cluster))
      Object.assign(server, { process: undefined, launch: undefined });
    await runUndo();
    expect(listServedVersions(cluster)).toEqual(OWNERS_VERSIONS);
  });
});

describe("after clients have written to an open target, and a quorum of it was reset", () => {
  let stack: Simulation;
  async function readError(command: string): Promise<string> {
    const { preview, outcome } = await stack.perform(parseCommand(command));
    return (outcome ?? preview)?.error ?? "";
  }

  beforeEach(async () => {
    stack = await open("existing=true firewall=false; up");
    const { ledger, cluster } = stack.driver;
    const killOnceWritten = () =>
      ledger.side === "target" ? { name: "kill" as const, args: [] } : undefined;
    await stack.run(parseCommand("up active=target"), killOnceWritten);
    // While the third server is down, the others cannot get the copy back from it.
    applyEvent(cluster, { name: "power-off", args: ["zk-new3"] });
    applyEvent(cluster, { name: "wipe", args: ["zk-new1", "zk-new2"] });
  });

  test("the undo needs no consent if the last server was reset too", async () => {
    const { cluster } = stack.driver;
    applyEvent(cluster, { name: "wipe", args: ["zk-new3"] });
    applyEvent(cluster, { name: "repair", args: ["zk-new3"] });
    expect(await readError("up active=source")).toBe("");
    expect(getMembers(cluster, "source").filter(isServing)).toHaveLength(3);
  });

  test.each(["has the writes", "is down"])("the undo needs consent if the last server %s", async (state) => {
    const { cluster } = stack.driver;
    if (state === "has the writes") applyEvent(cluster, { name: "repair", args: ["zk-new3"] });
    const before = listProcesses(cluster).slice(0, 2);
    const refusal = await readError("up active=source");
    expect(refusal).toContain("[undo-loses-data]");
    expect(getMembers(cluster, "source").filter(isServing)).toEqual([]);

    await readError(`up active=source options.acceptLoss=${readLossTokens(refusal)[0]}`);
    expect(getMembers(cluster, "source").filter(isServing)).toHaveLength(3);
    expect(listProcesses(cluster).slice(0, 2)).toEqual(before);
  });
});

test.each([
  ["standby", "standby", "standby"],
  ["the cutover", "standby", "up active=target"],
  ["a resumed move", "up active=target @ intent prepare forwarding#2 @ kill", "up active=target"],
])("%s does not close a target that its owner has reclaimed", async (_, opening, command) => {
  const stack = await open(`existing=true; up; ${opening}`);
  const { driver, configuration } = stack;
  resetTarget(driver.cluster);
  addZnode(driver.cluster);
  // Behind a firewall rule, a snapshot that is later than the seed would pass for the move's copy.
  for (const { disk, process } of listRunning(driver.cluster))
    writeSnapshot(disk, LAYOUTS.target.dataDir, { ...process!.tree, zxid: 99n << 32n });
  const before = listProcesses(driver.cluster);
  const { error } = await (command === "standby"
    ? driver.startStandby()
    : driver.up({ configuration: { ...configuration, active: "target" } }));
  expect(error).toContain("[target-has-data]");
  expect(listProcesses(driver.cluster)).toEqual(before);
  expect(listServedVersions(driver.cluster)).toEqual([OWNERS_VERSION, OWNERS_VERSION, OWNERS_VERSION]);
});

describe("a consumer whose file names both ensembles", () => {
  const NAMES_TARGET = /app1:\/etc\/app\.properties.*names a server of the target/s;

  /** @returns a function that restores the file */
  function addTargetAddresses(cluster: Cluster): () => void {
    const { disk } = cluster.consumer;
    const original = String(disk.read(CONSUMER_CONFIG));
    disk.write(CONSUMER_CONFIG, `${[original.trim(), ...getClientAddresses(cluster, "target")].join()}\n`);
    return () => disk.write(CONSUMER_CONFIG, original);
  }

  test("is refused while the target is open", async () => {
    const stack = await open("existing=true consumer=true; up");
    addTargetAddresses(stack.driver.cluster);
    expect((await stack.driver.startStandby()).error).toMatch(NAMES_TARGET);
  });

  test("keeps the target of a discarded standby closed, until the file is corrected", async () => {
    const stack = await open("existing=true consumer=true; up; standby");
    const { driver } = stack;
    const restoreFile = addTargetAddresses(driver.cluster);
    expect((await stack.perform(parseCommand("discard-standby"))).outcome?.error).toBe("");
    expect(listServedVersions(driver.cluster)).toEqual([]);
    expect((await driver.destroy()).error).toMatch(NAMES_TARGET);
    expect(listServedVersions(driver.cluster)).toEqual([]);
    restoreFile();
    expect((await driver.destroy()).error).toBe("");
    expect(listServedVersions(driver.cluster)).toEqual(["none", "none", "none"]);
  });
});

test("a consumer's host that is down keeps the target closed, until it is no longer declared", async () => {
  const stack = await open("existing=true consumer=true; up; standby; power-off app1; discard-standby");
  const { driver } = stack;
  expect((await driver.destroy()).error).toContain("[hand-back-consumer-host-down]");
  expect(listServedVersions(driver.cluster)).toEqual([]);
  const configuration = { ...stack.configuration, active: "source", hasConsumer: false } as const;
  expect((await driver.up({ configuration })).error).toBe("");
  expect((await driver.destroy()).error).toBe("");
  expect(listServedVersions(driver.cluster)).toEqual(["none", "none", "none"]);
});

describe("with a host that has missed the commit, finalizing", () => {
  const MISSED = "existing=true; up; up active=target @ intent commit#1 @ cut-ssh zk-new3";

  test("is refused until the host is back, and then leaves no rule", async () => {
    const stack = await open(MISSED);
    const { preview } = await stack.perform(parseCommand("up finalized=true"));
    expect(preview?.error).toContain("[finalize-target-host-unfinished]");
    await stack.run(parseCommand("recover finalize"));
    expect([stack.state, stack.failures]).toEqual(["finalized", []]);
    expect(listServedVersions(stack.driver.cluster)).toHaveLength(3);
  });

  test("can give that host up", async () => {
    expect((await open(`${MISSED}; recover retire`)).state).toBe("finalized");
  });
});

test("destroy rolls back, and leaves the target serving without the copy", async () => {
  const { driver } = await open("existing=true; up active=target; destroy");
  expect(driver.ledger.side).toBe("source");
  expect(listServedVersions(driver.cluster)).toEqual(["none", "none", "none"]);
});

describe("with an old host that has missed the rollback, destroy keeps the target closed", () => {
  let stack: Simulation;
  beforeEach(async () => {
    stack = await open("existing=true; up active=target; power-off zk-old3");
    expect((await stack.driver.destroy()).error).toContain("[old-host-may-forward]");
    expect(stack.driver.ledger.side).toBe("source");
    expect(listServedVersions(stack.driver.cluster)).toEqual([]);
  });

  test("until that host is back, and no longer forwards", async () => {
    const { driver } = stack;
    await stack.perform(parseCommand("repair zk-old3"));
    const oldHost = getMembers(driver.cluster, "source")[2]!;
    expect(oldHost.forwarding).toBeDefined();
    expect((await driver.destroy()).error).toBe("");
    expect(oldHost.forwarding).toBeUndefined();
    expect(listServedVersions(driver.cluster)).toEqual(["none", "none", "none"]);
  });

  test("until that host is declared lost", async () => {
    const { driver } = stack;
    const configuration = { ...stack.configuration, active: "source", lost: "zk-old3" } as const;
    expect((await driver.up({ configuration })).error).toBe("");
    expect((await driver.destroy()).error).toBe("");
    expect(listServedVersions(driver.cluster)).toEqual(["none", "none", "none"]);
  });
});

test("after finalizing, status no longer asks to keep the copies", async () => {
  const { driver } = await open("existing=true; up active=target; up finalized=true");
  expect(formatStatusRows(await driver.status())).toContainEqual([
    "Kept copies",
    expect.stringContaining("delete them once you know that no data is missing"),
  ]);
});

test.each(["up finalized=true", "destroy"])(
  "%s leaves none of the invalid logs on the target",
  async (command) => {
    const { driver } = await open(`existing=true; up active=target; ${command}`);
    expect(getMembers(driver.cluster, "target").flatMap(({ disk }) => disk.listByAge(/log\.7fff/))).toEqual(
      [],
    );
  },
);

test("destroy after finalizing touches no server", async () => {
  const stack = await open("existing=true; up active=target; up finalized=true");
  const before = listProcesses(stack.driver.cluster);
  expect((await stack.driver.destroy()).error).toBe("");
  expect(listProcesses(stack.driver.cluster)).toEqual(before);
});

test("a target that this stack has installed is not uninstalled when its distribution is removed", async () => {
  const { driver, configuration } = await open("default; up active=target");
  const before = listProcesses(driver.cluster);
  Object.assign(driver, { topology: { ...driver.topology, existing: "true" } });
  expect((await driver.up({ configuration })).error).toContain("[target-kind-changed]");
  expect(listProcesses(driver.cluster)).toEqual(before);
});

test("a setting that the target lacks is refused with the line to add, and its file stays as it is", async () => {
  const stack = await open("existing=true; up");
  const { cluster } = stack.driver;
  const readConfigs = () => listRunning(cluster).map(({ disk }) => String(disk.read(SERVER_CONFIG)));
  const before = readConfigs();
  for (const { disk } of getMembers(cluster, "source"))
    disk.write(SERVER_CONFIG, `${String(disk.read(SERVER_CONFIG))}\nskipACL=yes`);
  const { error } = await stack.driver.up({ configuration: { ...stack.configuration, active: "target" } });
  expect(error).toMatch(/put skipACL=yes into the target's zoo\.cfg with the tool that manages it/i);
  expect(readConfigs()).toEqual(before);
});

test("a target that skips ACLs is refused if only one of the old servers does so", async () => {
  const { driver, configuration } = await open("existing=true");
  const skipping = [
    ...getMembers(driver.cluster, "source").slice(0, 1),
    ...getMembers(driver.cluster, "target"),
  ];
  for (const { disk } of skipping)
    disk.write(SERVER_CONFIG, `${String(disk.read(SERVER_CONFIG))}\nskipACL=yes`);
  const move = { ...configuration, active: "target" } as const;
  expect((await driver.up({ configuration: move })).error).toContain("[setting-only-on-target]");
  expect((await driver.up({ configuration: { ...move, notInherited: ["skipACL"] } })).error).toBe("");
});

test("a partial move is refused if only the target skips ACLs, unless that is intended", async () => {
  // The model cannot run a partial move. Its generic consumer refuses one, after the target has been checked.
  const { driver, configuration } = await open("existing=true consumer=true");
  for (const { disk } of getMembers(driver.cluster, "target"))
    disk.write(SERVER_CONFIG, `${String(disk.read(SERVER_CONFIG))}\nskipACL=yes`);
  const partial = { ...configuration, active: "target", strategy: { kind: "none" } } as const;
  expect((await driver.up({ configuration: partial })).error).toContain("[setting-only-on-target]");
  const { error } = await driver.up({ configuration: { ...partial, notInherited: ["skipACL"] } });
  expect(error.match(/\[[a-z-]+\]/g)).toEqual(["[generic-needs-whole-ensemble]"]);
});
