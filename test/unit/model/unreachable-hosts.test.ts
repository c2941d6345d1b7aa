/** Particular outages, and what the user is told about them. `failing-hosts.test.ts` tries outages at every point. */
import {
  acceptPrintedLosses,
  hasPulumiChanges,
  runPulumiPreview,
  runPulumiUp,
  runStandbyUntilReady,
  runStatus,
  type Command,
} from "./operator";
import { prepareCluster, SCENARIOS, runUpWithClients } from "./scenarios";
import { getOppositeSide, type ActiveSide } from "../../../core/engine/operation";
import { copyCluster, getMembers, isPinned, LAYOUTS, readJournal, type Cluster } from "./cluster";
import {
  createSshOutageFault,
  endAllFaults,
  createPowerOffFault,
  LEADER_DIES_WITH_PROPOSAL,
  STALLED_LEADER,
  type Fault,
} from "./faults";
import { listViolationsAfterFinish, listViolationsAfterSuccess } from "./invariants";

/** Runs the command of the scenario named `title`, and injects `fault` as soon as the step `stepId` is about to run. */
async function runWithFault(title: string, stepId: string, fault: Fault) {
  const scenario = SCENARIOS.find((candidate) => candidate.title === title)!;
  const before = await prepareCluster(scenario);
  const cluster = copyCluster(before);
  const earlier = readJournal(before.servers[0]!).length;
  let hasBegun = false;
  const atCrashPoint = () => {
    if (hasBegun || !readJournal(cluster.servers[0]!).includes(`"intent","step":"${stepId}"`, earlier))
      return;
    hasBegun = true;
    fault.begin(cluster, getOppositeSide(scenario.to));
  };
  const failure = await runUpWithClients(cluster, scenario, { active: scenario.to, atCrashPoint });
  expect(hasBegun).toBe(true);
  const up = (active: ActiveSide) => runUpWithClients(cluster, scenario, { active });
  return {
    cluster,
    failure,
    up,
    status: (active: ActiveSide) => runStatus(cluster, { ...scenario, active }),
    checkServing: (active: ActiveSide) => listViolationsAfterSuccess(cluster, { ...scenario, active }),
    /** Brings the hosts back, and expects one command to leave nothing undone. */
    async healAndFinish(active: ActiveSide) {
      endAllFaults(cluster);
      expect(await hasPulumiChanges(cluster, { ...scenario, active })).toBe(true);
      expect(
        (await up(active)) ?? listViolationsAfterFinish(cluster, { ...scenario, active }, before),
      ).toEqual([]);
      expect(await hasPulumiChanges(cluster, { ...scenario, active })).toBe(false);
    },
  };
}

test("the preview of a migration refuses a target host that is down", async () => {
  const scenario = SCENARIOS.find(({ title }) => title === "migration (snapshot, with a consumer)")!;
  const cluster = await prepareCluster(scenario);
  createPowerOffFault("zk-new3").begin(cluster, "source");
  expect(await runPulumiPreview(cluster, { ...scenario, active: "target" })).toEqual(
    expect.stringMatching(/zk-new3: .*\[target-host-unreachable\]/s),
  );
});

describe("hosts of the target are cut off when their client ports are to be opened", () => {
  const ALL = createSshOutageFault("zk-new1", "zk-new2", "zk-new3");

  test("without one of them, the others serve, and the next command opens the rest", async () => {
    const run = await runWithFault("migration (live)", "commit", createSshOutageFault("zk-new3"));
    expect(run.failure ?? run.checkServing("target")).toEqual([]);
    await run.healAndFinish("target");
  });

  test("without all of them, the command does not succeed, and status is critical", async () => {
    const run = await runWithFault("migration (live)", "commit", ALL);
    expect(run.failure).toContain("[destination-not-opened]");
    endAllFaults(run.cluster);
    expect(run.checkServing("target")).toEqual(["no client can write on the target"]);
    expect(await run.status("target")).toMatchObject({ level: "critical" });
  });

  test("once they are back, the same command opens the ports", async () => {
    await (await runWithFault("migration (live)", "commit", ALL)).healAndFinish("target");
  });

  test("the sessions are detached even without the host that the step is listed under", async () => {
    const run = await runWithFault(
      "migration (live, with forwarding and a consumer)",
      "commit",
      createSshOutageFault("zk-new1"),
    );
    expect(readJournal(run.cluster.servers[0]!)).toContain('"done","step":"detach sessions"');
    await run.healAndFinish("target");
  });

  test("a rollback without that host removes its firewall rule later", async () => {
    const run = await runWithFault("migration (live)", "commit", createSshOutageFault("zk-new3"));
    expect((await run.up("source")) ?? run.checkServing("source")).toEqual([]);
    await run.healAndFinish("source");
  });
});

describe("a cutover that cannot finish is undone", () => {
  test.each([
    ["migration (live)", "tail", createSshOutageFault("zk-new1", "zk-new2", "zk-new3"), "source"],
    ["rollback (live)", "tail", createPowerOffFault("zk-old2", "zk-old3"), "target"],
  ] as const)("%s, when the destination's leader is lost", async (title, stepId, fault, from) => {
    const run = await runWithFault(title, stepId, fault);
    expect(run.failure).toMatch(/\[(cutover-not-ready|live-leader-silent)\]/);
    expect(run.checkServing(from)).toEqual([]);
    await run.healAndFinish(getOppositeSide(from));
  });
});

test("a move by snapshot copies the writes that the followers have acknowledged and the leader has not logged", async () => {
  const run = await runWithFault("migration (snapshot)", "seed", STALLED_LEADER);
  expect(run.failure ?? run.checkServing("target")).toEqual([]);
});

describe("work that an unreachable host has missed", () => {
  test("a server that an undo could not start is started once its host is back", async () => {
    const run = await runWithFault(
      "migration (live, with forwarding and a consumer)",
      "tail",
      createSshOutageFault("zk-old3"),
    );
    expect(run.failure).toContain("[move-undone]");
    await run.healAndFinish("source");
  });

  test("a server that a rollback has left out joins the source once its host is back", async () => {
    const run = await runWithFault("rollback (snapshot)", "stop zk-old1", createSshOutageFault("zk-old2"));
    expect((await run.up("source")) ?? run.checkServing("source")).toEqual([]);
    expect((await run.status("source")).findings).toContainEqual({
      level: "warning",
      text: expect.stringMatching(/^zk-old2: these steps were deferred/),
      remedies: [expect.arrayContaining([{ kind: "repair", hosts: ["zk-old2"] }])],
    });
    await run.healAndFinish("source");
    expect(await run.status("source")).toMatchObject({ level: "ok" });
  });

  test("a server that an undo has left replicating is stopped once its host is back", async () => {
    await (
      await runWithFault("migration (live)", "verify tree", createSshOutageFault("zk-new3"))
    ).healAndFinish("source");
  });

  test("staged files that an undo could not remove are removed once their host is back", async () => {
    const run = await runWithFault("migration (snapshot)", "try seed", createSshOutageFault("zk-new1"));
    const { disk } = run.cluster.servers.find(({ name }) => name === "zk-new1")!;
    const staging = `${LAYOUTS.target.dataDir}/.pulumi-zookeeper-staging`;
    // The model injects faults only between steps, so add the file that an outage during the step would leave.
    disk.write(`${staging}/version-2/snapshot.1`, "staged");
    await run.healAndFinish("source");
    expect(disk.exists(staging)).toBe(false);
  });

  test("a copy that an undo has left on the target is cleaned up, also after another attempt has failed", async () => {
    const run = await runWithFault("migration (snapshot)", "tail", createSshOutageFault("zk-new3"));
    expect(await run.up("target")).toContain("zk-new3");
    await run.healAndFinish("target");
  });
});

test("a rollback whose source of data loses its quorum before the freeze succeeds once that is back", async () => {
  const run = await runWithFault("rollback (live)", "data guard", createPowerOffFault("zk-new2", "zk-new3"));
  expect(run.failure).toBeDefined();
  await run.healAndFinish("source");
});

async function prepareRollback(title: string) {
  const scenario = SCENARIOS.find((candidate) => candidate.title === title)!;
  const back = { ...scenario, active: "source" } as const;
  return { cluster: copyCluster(await prepareCluster(scenario)), back };
}

describe("if the whole target dies before the commit, the source continues with the copied data", () => {
  const TARGET_DEATH = createPowerOffFault("zk-new1", "zk-new2", "zk-new3");

  /** Kills a rollback at the first crash point for which `shouldKill` is true, and then powers the target off. */
  async function interruptRollback(
    title: string,
    shouldKill: (cluster: Cluster, journal: string) => boolean,
  ) {
    const { cluster, back } = await prepareRollback(title);
    const earlier = readJournal(cluster.servers[0]!).length;
    let killed: Cluster | undefined;
    const atCrashPoint = () => {
      if (shouldKill(cluster, readJournal(cluster.servers[0]!).slice(earlier)))
        killed ??= copyCluster(cluster);
    };
    await runPulumiUp(cluster, { ...back, atCrashPoint });
    TARGET_DEATH.begin(killed!, "target");
    return { cluster: killed!, back };
  }

  async function expectRollbackKeepsCopy({ cluster, back }: { cluster: Cluster; back: Command }) {
    const failure = await runPulumiUp(cluster, acceptPrintedLosses(back, await runPulumiUp(cluster, back)));
    expect(failure ?? listViolationsAfterSuccess(cluster, back)).toEqual([]);
  }

  test.each(["rollback (live)", "rollback (snapshot)"])(
    "of a %s that was killed at the pin",
    async (title) => {
      await expectRollbackKeepsCopy(
        await interruptRollback(title, (cluster) => getMembers(cluster, "target").some(isPinned)),
      );
    },
  );

  test.each([
    ["rollback (live)", "[live-origin-without-leader]"],
    ["rollback (snapshot)", "[only-copy-kept]"],
  ])("of a %s that was killed after the seeding", async (title, code) => {
    const run = await interruptRollback(title, (_, journal) => journal.includes('"done","step":"seed"'));
    // The first command resumes the rollback, and undoes it when that fails.
    expect(await runPulumiUp(run.cluster, run.back)).toContain(code);
    await expectRollbackKeepsCopy(run);
  });

  test("of a standby", async () => {
    const run = await prepareRollback("rollback (live)");
    expect(await runStandbyUntilReady(run.cluster, run.back)).toBeUndefined();
    TARGET_DEATH.begin(run.cluster, "target");
    await expectRollbackKeepsCopy(run);
  });
});

test("an uncommitted proposal of a leader that missed the pin does not refuse the next move", async () => {
  const { cluster, back } = await prepareRollback("rollback (live)");
  const earlier = readJournal(cluster.servers[0]!).length;
  let hasDied = false;
  const atCrashPoint = () => {
    if (hasDied || !readJournal(cluster.servers[0]!).includes('"intent","step":"tail"', earlier)) return;
    hasDied = true;
    LEADER_DIES_WITH_PROPOSAL.begin(cluster, "target");
  };
  expect(await runPulumiUp(cluster, { ...back, atCrashPoint })).toBeUndefined();
  endAllFaults(cluster);
  expect(await runPulumiUp(cluster, { ...back, active: "target" })).toBeUndefined();
});

test("a migration with forwarding keeps its copy after a power failure of most replicas", async () => {
  const run = await runWithFault(
    "migration (live, with forwarding and a consumer)",
    "replicate",
    createPowerOffFault("zk-old1", "zk-new1", "zk-new2"),
  );
  await run.healAndFinish("target");
  const copies = readJournal(run.cluster.servers[0]!).match(/"event":"done","step":"seed"/g);
  expect(copies).toHaveLength(1);
});

describe("a server of the source was left replicating by a rollback that failed", () => {
  test("the next rollback is refused while that server may win the election", async () => {
    const run = await runWithFault("rollback (live)", "verify tree", createSshOutageFault("zk-old1"));
    expect(await run.up("source")).toContain("[stray-server-may-lead]");
    expect(run.checkServing("target")).toEqual([]);
    await run.healAndFinish("source");
  });

  test("the next rollback is also refused if that server's client port is forwarded to a dead host", async () => {
    const title = "rollback (live, with forwarding and a consumer)";
    const run = await runWithFault(title, "verify tree", createSshOutageFault("zk-old1"));
    createPowerOffFault("zk-new1").begin(run.cluster, "target");
    expect(await run.up("source")).toContain("[stray-server-may-lead]");
  });

  test("the next rollback is also refused if that server answers only on its own election port", async () => {
    const run = await runWithFault("rollback (live)", "verify tree", createSshOutageFault("zk-old1"));
    // 3888 is the usual election port, which this source does not use.
    run.cluster.servers[0]!.filteredPorts = [LAYOUTS.source.clientPort, 3888];
    expect(await run.up("source")).toContain("[stray-server-may-lead]");
  });

  test("the next rollback proceeds without that server if its host is down", async () => {
    const run = await runWithFault("rollback (live)", "verify tree", createPowerOffFault("zk-old1"));
    expect((await run.up("source")) ?? run.checkServing("source")).toEqual([]);
    await run.healAndFinish("source");
  });
});
