/** A consumer's hosts that freeze or break, or have missed a move. None of them may keep the other hosts' writers paused. */
import {
  CLICKHOUSE,
  declareAsGeneric,
  expectDeferred,
  FLEETS,
  KAFKA,
  listReplicasNotOn,
  powerOff,
  prepareFleet,
  type Fleet,
} from "../fleets";
import { runPulumiPreview, runPulumiUp, type Command } from "../operator";
import { getClientAddresses, type Cluster } from "../cluster";
import { endAllFaults, freeze } from "../faults";

const OLD_CLICKHOUSE: Fleet = { title: "ClickHouse 18.16", program: "ClickHouse 18.16", strategy: "live" };
const BY_SNAPSHOT: Fleet = { ...CLICKHOUSE, title: "ClickHouse 25.8 by snapshot", strategy: "snapshot" };
const GENERIC: Fleet = { ...KAFKA, title: "a generic consumer", declare: declareAsGeneric };
const ALL_FLEETS = [...FLEETS, OLD_CLICKHOUSE, BY_SNAPSHOT];

/** The model slows down a loop that keeps polling (`substitutes.ts`), so after a wait, the relay reacts later than a real one. */
const POLLING_SLACK_MS = 1_500;

/** Causes a fault as soon as the writers are paused, and measures for how long they stay so. */
function watchPause(cluster: Cluster, command: Command, fault: () => void = () => undefined) {
  let pausedAt: number | undefined;
  const pause = { ms: 0, lines: [] as string[] };
  const atCrashPoint = () => {
    if (!cluster.replicas[0]!.areWritersPaused) return;
    if (pausedAt === undefined) fault();
    pausedAt ??= performance.now();
    pause.ms = performance.now() - pausedAt;
  };
  return { pause, command: { ...command, atCrashPoint, log: (line: string) => pause.lines.push(line) } };
}

test.each(ALL_FLEETS)(
  "$title: a host whose disk turns read-only in the pause is deferred until the disk is repaired, forward and back",
  async (fleet) => {
    const { cluster, buildCommand } = await prepareFleet(fleet);
    for (const active of ["target", "source"] as const) {
      const { pause, command } = watchPause(cluster, buildCommand(active), () => {
        cluster.replicas[3]!.isDiskReadOnly = true;
      });
      await expectDeferred(cluster, command, ["replica4"]);
      expect(pause.lines.join("\n")).toMatch(/replica4 cannot be repointed.*Read-only file system/);

      await expectDeferred(cluster, buildCommand(active), ["replica4"]);
      endAllFaults(cluster);
      await expectDeferred(cluster, buildCommand(active), []);
    }
  },
);

test.each(ALL_FLEETS.filter(({ strategy }) => strategy === "live"))(
  "$title: a host that freezes is waited for once, for 2 s, forward and back",
  async (fleet) => {
    const healthy = await prepareFleet(fleet);
    const { cluster, buildCommand } = await prepareFleet(fleet);
    for (const active of ["target", "source"] as const) {
      const usual = watchPause(healthy.cluster, healthy.buildCommand(active));
      await expectDeferred(healthy.cluster, usual.command, []);

      const { pause, command } = watchPause(cluster, buildCommand(active), () =>
        freeze(cluster.replicas[5]!),
      );
      await expectDeferred(cluster, command, ["replica6"]);
      expect(pause.ms).toBeLessThanOrEqual(usual.pause.ms + 2_000 + POLLING_SLACK_MS);
      endAllFaults(cluster);
      await expectDeferred(cluster, buildCommand(active), []);
    }
  },
);

test("without forwarding, a host that freezes is given up after 10 s", async () => {
  const healthy = await prepareFleet(BY_SNAPSHOT);
  const usual = watchPause(healthy.cluster, healthy.buildCommand("target"));
  await expectDeferred(healthy.cluster, usual.command, []);

  const { cluster, buildCommand } = await prepareFleet(BY_SNAPSHOT);
  const { pause, command } = watchPause(cluster, buildCommand("target"), () => freeze(cluster.replicas[5]!));
  await expectDeferred(cluster, command, ["replica6"]);
  expect(pause.ms).toBeLessThanOrEqual(usual.pause.ms + 11_000);
});

test("a replica that answers and is still activating its tables is waited for", async () => {
  const { cluster, buildCommand } = await prepareFleet(CLICKHOUSE);
  const { pause, command } = watchPause(cluster, buildCommand("target"), () => {
    cluster.replicas[5]!.readyAt = performance.now() + 20_000;
  });
  await expectDeferred(cluster, command, []);
  expect(pause.ms).toBeGreaterThanOrEqual(19_000);
  expect(pause.lines.join("\n")).not.toContain("deferred");
});

test.each([
  GENERIC,
  KAFKA,
  { ...GENERIC, title: "a generic consumer by snapshot", strategy: "snapshot" as const },
])(
  "$title: a program that does not start on the target keeps no writer paused, and the rollback starts it",
  async (fleet) => {
    const { cluster, buildCommand } = await prepareFleet(fleet);
    const broken = cluster.replicas[2]!;
    broken.rejectedServer = getClientAddresses(cluster, "target")[0];
    expect(await runPulumiUp(cluster, buildCommand("target"))).toMatch(
      /replica3.*\[consumer-not-restarted\]/s,
    );
    expect(broken.process).toBeUndefined();
    expect(cluster.replicas[0]!.areWritersPaused).toBe(false);

    await expectDeferred(cluster, buildCommand("source"), []);
  },
);

test("a repointing that is planned anew after its writers have resumed does not resume them again", async () => {
  const { cluster, buildCommand } = await prepareFleet(GENERIC);
  powerOff(cluster, "replica6");
  const broken = cluster.replicas[2]!;
  broken.rejectedServer = getClientAddresses(cluster, "target")[0];
  const { pause, command } = watchPause(cluster, buildCommand("target"));
  expect(await runPulumiUp(cluster, command)).toContain("[consumer-not-restarted]");
  broken.rejectedServer = undefined;
  endAllFaults(cluster);
  await expectDeferred(cluster, command, []);
  expect(pause.lines.filter((line) => line.includes("replicas resume"))).toHaveLength(1);
});

test("if the program starts on no host of the first batch, the other hosts are not restarted", async () => {
  const { cluster, buildCommand } = await prepareFleet({ ...GENERIC, strategy: "snapshot" });
  for (const replica of cluster.replicas) replica.rejectedServer = getClientAddresses(cluster, "target")[0];
  expect(await runPulumiUp(cluster, buildCommand("target"))).toContain("[consumer-stays-fenced]");
  expect(cluster.replicas.filter(({ restarts }) => restarts > 0)).toHaveLength(3);
});

test.each([CLICKHOUSE, KAFKA])(
  "$title: a disk that is read-only already does not refuse the rollback",
  async (fleet) => {
    const { cluster, buildCommand } = await prepareFleet(fleet);
    await expectDeferred(cluster, buildCommand("target"), []);
    // This host also runs the writers' commands.
    cluster.replicas[0]!.isDiskReadOnly = true;
    await expectDeferred(cluster, buildCommand("source"), ["replica1"]);
  },
);

test("a migration is still refused for a disk that is read-only beforehand", async () => {
  const { cluster, buildCommand } = await prepareFleet(CLICKHOUSE);
  cluster.replicas[3]!.isDiskReadOnly = true;
  expect(await runPulumiPreview(cluster, buildCommand("target"))).toContain("Read-only file system");
});

test.each(ALL_FLEETS)("$title: a host that has missed a move is repaired by the move back", async (fleet) => {
  const { cluster, buildCommand } = await prepareFleet(fleet);
  for (const [missed, next] of [
    ["target", "source"],
    ["source", "target"],
  ] as const) {
    await expectDeferred(cluster, buildCommand(next), []);
    powerOff(cluster, "replica4");
    await expectDeferred(cluster, buildCommand(missed), ["replica4"]);
    endAllFaults(cluster);
    expect(await runPulumiPreview(cluster, buildCommand(next))).toBeUndefined();
    await expectDeferred(cluster, buildCommand(next), []);
  }
});

test.each([CLICKHOUSE, GENERIC])(
  "$title: a host whose disk stays read-only misses one move, and needs no edit for the next",
  async (fleet) => {
    const { cluster, buildCommand } = await prepareFleet(fleet);
    await expectDeferred(cluster, buildCommand("target"), []);
    cluster.replicas[3]!.isDiskReadOnly = true;
    await expectDeferred(cluster, buildCommand("source"), ["replica4"]);
    expect(await runPulumiUp(cluster, buildCommand("target"))).toBeUndefined();
    expect(listReplicasNotOn(cluster, "target")).toEqual([]);
  },
);
