/**
 * Kills the operator's process during a Pegasus `copy` in both directions, before and after every journal entry from
 * the first stop of a meta server to the end of the repointing. Each time, a meta server must resume serving by itself,
 * on one ensemble only, and the tables that it creates must never be lost. The test prints each kill point and the time
 * until a meta server led again.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { ActiveSide } from "../../../core/engine/operation";
import { bundlePrograms } from "../../lab/bundle";
import { getCheckoutDir, LAB_NUMBER } from "../../lab/layout";
import { queryClusterView } from "../../lab/pegasus-hosts";
import { pollUntil } from "../../lab/wait";
import { runWithFaultBetweenSteps, simulateCrashAtPoint } from "../direct/faults";
import { PegasusScene, type PegasusClusterState } from "../direct/pegasus";
import { afterStep, PRIMARY_META_STOPPED, type RunPoint } from "../direct/run-points";

const WORK_DIRECTORY = join(getCheckoutDir(), `.lab/killed-${LAB_NUMBER}`);
const [ARGS, POINTS] = [join(WORK_DIRECTORY, "args.json"), join(WORK_DIRECTORY, "points.txt")];
/** How long to wait for a leading meta server: 5 s until its automatic restart, plus a margin for a busy machine. */
const LEADER_TIMEOUT_MS = 30_000;

let pegasus: PegasusScene;
let before: PegasusClusterState;
let originals: string[];
beforeAll(async () => {
  mkdirSync(WORK_DIRECTORY, { recursive: true });
  await bundlePrograms([join(__dirname, "../direct/killed.ts")], WORK_DIRECTORY, ["ssh2"]);
  pegasus = await PegasusScene.open("pegasus-single");
  before = await pegasus.readStateOnceHealthy();
  originals = await pegasus.hashMetaConfigs();
});
afterAll(() => pegasus?.close());

const buildArgs = (active: ActiveSide) => ({ ...pegasus.buildArgs("copy"), active });

test.each(["target", "source"] as const)(
  "a kill at every journal entry on the way to the %s leaves a meta that serves",
  async (active) => {
    expect(await pegasus.scene.up(buildArgs(active === "target" ? "source" : "target"))).toMatchObject({
      failed: "",
    });
    writeFileSync(ARGS, JSON.stringify(buildArgs(active)));
    writeFileSync(POINTS, "");
    const madeOn = new Set<string>();
    let known = 0;

    while (await runUpUntilNextKillPoint()) {
      const points = readFileSync(POINTS, "utf8").trim().split("\n").slice(known);
      known += points.length;
      const { side, seconds } = await waitForLeadingMeta(points.join(", "));
      process.stdout.write(`${points.join(", ")}: a meta leads on the ${side} ensemble after ${seconds} s\n`);
      // Creates a table at kill points just before a last copy or a meta server's start, to check that it is not lost.
      // Does so only once for each operation and ensemble.
      const place = `${points[0]?.split(":")[0]}_${side}`;
      if (madeOn.has(place) || !/after intent (verify copy|copy again|start meta)/.test(points.join()))
        continue;
      madeOn.add(place);
      await createTable(`to_${active}_${place}`);
    }

    expect(madeOn.size).toBe(3);
    expect(readFileSync(POINTS, "utf8")).toContain("repoint: after end");
    await expectClusterOnSide(active);
  },
  900_000,
);

test("a kill at every journal entry of the undo of the stops leaves a meta that serves", async () => {
  writeFileSync(ARGS, JSON.stringify(buildArgs("source")));
  writeFileSync(POINTS, "");

  for (;;) {
    expect(await pegasus.scene.up(buildArgs("source"))).toMatchObject({ failed: "" });
    expect(await pegasus.scene.migrate(buildArgs("target"))).toMatchObject({ failed: "" });
    if (!(await runUpUntilNextKillPoint())) break;
    const point = readFileSync(POINTS, "utf8").trim().split("\n").at(-1) ?? "";
    const { side, seconds } = await waitForLeadingMeta(point);
    process.stdout.write(`${point}: a meta leads on the ${side} ensemble after ${seconds} s\n`);
    expect(side).toBe("old");
  }

  expect(readFileSync(POINTS, "utf8")).toContain("after undoing stop meta");
  await expectClusterOnSide("source");
}, 900_000);

test.each<[string, ActiveSide, RunPoint]>([
  ["the metas have stopped", "target", PRIMARY_META_STOPPED],
  ["only the backup's file is edited", "target", afterStep("pg.edit")],
  ["the rollback has copied", "source", afterStep("pg.ensureStopped")],
])(
  "after a crash when %s, a move in the other direction keeps what the meta has written since",
  async (_, active, place) => {
    const other = active === "target" ? "source" : "target";
    expect(await pegasus.scene.up(buildArgs(other))).toMatchObject({ failed: "" });
    expect((await pegasus.scene.up(buildArgs(active), simulateCrashAtPoint(place))).failed).toContain(
      "dies here",
    );
    await waitForLeadingMeta(place.name);
    await createTable(`reversed_${before.tables.length}`);

    expect(await pegasus.scene.up(buildArgs(other))).toMatchObject({ failed: "" });
    await expectClusterOnSide(other);
  },
);

test("after a crash once all files are edited, the meta restarts on the target and a rollback keeps its writes", async () => {
  expect(await pegasus.scene.up(buildArgs("source"))).toMatchObject({ failed: "" });
  const { primary } = await pegasus.findMetaRoles();
  const dies = simulateCrashAtPoint(afterStep("pg.edit", { host: primary }));
  expect((await pegasus.scene.up(buildArgs("target"), dies)).failed).toContain("dies here");
  expect(await waitForLeadingMeta("the edit")).toMatchObject({ side: "new" });
  await createTable("on_the_target");

  expect(await pegasus.scene.up(buildArgs("source"))).toMatchObject({ failed: "" });
  await expectClusterOnSide("source");
});

test("if the primary is started after the last copy, its file is not edited and the same command copies its writes", async () => {
  expect(await pegasus.scene.up(buildArgs("source"))).toMatchObject({ failed: "" });
  const { primary } = await pegasus.findMetaRoles();
  const result = await runWithFaultBetweenSteps(
    (onStep) => pegasus.scene.up(buildArgs("target"), onStep),
    afterStep("pg.copyAgain"),
    async () => {
      await pegasus.startOrStopServer(primary, "start");
      await waitForLeadingMeta("its start");
      await createTable("after_the_last_copy");
    },
  );
  expect(result.failed).toMatch(/was started after the last copy.*Run the same command again/s);
  expect(result.output).not.toContain(`${primary}  edit `);

  expect(await pegasus.scene.up(buildArgs("target"))).toMatchObject({ failed: "" });
  await expectClusterOnSide("target");
});

test("an env that is changed on a meta that has come back is kept, and the same command finishes", async () => {
  expect(await pegasus.scene.up(buildArgs("source"))).toMatchObject({ failed: "" });
  for (const active of ["target", "source"] as const) {
    expect(
      (await pegasus.scene.up(buildArgs(active), simulateCrashAtPoint(afterStep("pg.ensureStopped")))).failed,
    ).toContain("dies here");
    await waitForLeadingMeta("the kill");
    await pegasus.runPegasusShell(`use t1\nset_app_envs business.info ${active}`);
    before = { ...before, tables: (await pegasus.readStateOnceHealthy()).tables };

    expect(await pegasus.scene.up(buildArgs(active))).toMatchObject({ failed: "" });
    await expectClusterOnSide(active);
  }
});

test("if a meta restarts by itself, writes and stops, the same command copies its writes", async () => {
  expect(await pegasus.scene.up(buildArgs("source"))).toMatchObject({ failed: "" });
  expect(await pegasus.scene.migrate(buildArgs("target"))).toMatchObject({ failed: "" });
  await waitForLeadingMeta("the move");
  await createTable("before_it_ended");
  await pegasus.startOrStopServer((await pegasus.findMetaRoles()).primary, "stop");

  expect(await pegasus.scene.up(buildArgs("target"))).toMatchObject({ failed: "" });
  await expectClusterOnSide("target");
});

/**
 * Runs `up` until it kills itself at the next untried point.
 * @returns false if it finished instead
 */
async function runUpUntilNextKillPoint(): Promise<boolean> {
  const child = spawn(process.execPath, [join(WORK_DIRECTORY, "killed.cjs"), ARGS, POINTS], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [output, [code, signal]] = await Promise.all([text(child.stdout), once(child, "close")]);
  if (signal !== "SIGKILL" && code !== 0) throw new Error(output);
  return signal === "SIGKILL";
}

/** Waits until a meta leads and every partition is healthy. No meta may lead on the other ensemble. */
async function waitForLeadingMeta(after: string): Promise<{ side: string; seconds: string }> {
  const began = performance.now();
  const readLeaderHostsList = async (metas = pegasus.metas) =>
    (await queryClusterView(metas)).view?.zookeeperHosts;
  await pollUntil(
    `a meta that leads, after ${after}`,
    async () => ((await readLeaderHostsList()) ? undefined : "it starts"),
    LEADER_TIMEOUT_MS,
  );
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  // Skips the health check at meta level `blind`, which forbids the table that the check would try to create.
  if ((await queryClusterView(pegasus.metas)).view?.level !== "blind") await pegasus.readStateOnceHealthy();
  const results = await Promise.allSettled(pegasus.metas.map((meta) => readLeaderHostsList([meta])));
  const lists = results.flatMap((result) =>
    result.status === "fulfilled" && result.value ? [result.value] : [],
  );
  expect(lists).toHaveLength(1);
  return { side: lists[0] === pegasus.getConnectString("new") ? "new" : "old", seconds };
}

async function createTable(table: string): Promise<void> {
  expect(await pegasus.runPegasusShell(`create ${table} -p 1`)).toContain("succeed");
  before = { ...before, tables: [...before.tables, `${before.tables.length + 1} ${table} AVAILABLE 1/3 {}`] };
  await pegasus.readStateOnceHealthy();
}

async function expectClusterOnSide(active: ActiveSide): Promise<void> {
  await pegasus.expectHealthyOnEnsemble(active === "target" ? "new" : "old", before);
  if (active === "source") expect(await pegasus.hashMetaConfigs()).toEqual(originals);
}
