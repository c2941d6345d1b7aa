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
import type { ActiveSide } from "../../core/engine/operation";
import { bundle } from "../lab/bundle";
import { checkout, LAB_NUMBER } from "../lab/layout";
import { view } from "../lab/pegasus-hosts";
import { until } from "../lab/wait";
import { betweenSteps, diesAt } from "./direct/faults";
import { PegasusScene, type ClusterLook } from "./direct/pegasus";
import { after, PRIMARY_META_STOPPED, type Place } from "./direct/places";

const FOLDER = join(checkout(), `.lab/killed-${LAB_NUMBER}`);
const [ARGS, POINTS] = [join(FOLDER, "args.json"), join(FOLDER, "points.txt")];
/** The primary's host restarts the meta server after 5 s. The remainder allows for a slow start on a busy machine. */
const LEADS_WITHIN_MS = 30_000;

let pegasus: PegasusScene;
let before: ClusterLook;
let originals: string[];
beforeAll(async () => {
  mkdirSync(FOLDER, { recursive: true });
  await bundle([join(__dirname, "direct/killed.ts")], FOLDER, ["ssh2"]);
  pegasus = await PegasusScene.open("pegasus-single");
  before = await pegasus.observe();
  originals = await pegasus.configs();
});
afterAll(() => pegasus?.close());

const to = (active: ActiveSide) => ({ ...pegasus.args("copy"), active });

test.each(["target", "source"] as const)(
  "a kill at every journal entry on the way to the %s leaves a meta that serves",
  async (active) => {
    expect(await pegasus.scene.up(to(active === "target" ? "source" : "target"))).toMatchObject({
      failed: "",
    });
    writeFileSync(ARGS, JSON.stringify(to(active)));
    writeFileSync(POINTS, "");
    const madeOn = new Set<string>();
    let known = 0;

    while (await isKilled()) {
      const points = readFileSync(POINTS, "utf8").trim().split("\n").slice(known);
      known += points.length;
      const { side, seconds } = await untilOneLeads(points.join(", "));
      process.stdout.write(`${points.join(", ")}: a meta leads on the ${side} ensemble after ${seconds} s\n`);
      // Creates one table per operation and ensemble, before the final copy of the move and of the repointing.
      const place = `${points[0]?.split(":")[0]}_${side}`;
      if (madeOn.has(place) || !/after intent (prove the copy|copy again|start meta)/.test(points.join()))
        continue;
      madeOn.add(place);
      await make(`to_${active}_${place}`);
    }

    expect(madeOn.size).toBe(3);
    expect(readFileSync(POINTS, "utf8")).toContain("repoint: after end");
    await expectOn(active);
  },
  900_000,
);

test("a kill at every journal entry of the undo of the stops leaves a meta that serves", async () => {
  writeFileSync(ARGS, JSON.stringify(to("source")));
  writeFileSync(POINTS, "");

  for (;;) {
    expect(await pegasus.scene.up(to("source"))).toMatchObject({ failed: "" });
    expect(await pegasus.scene.forward(to("target"))).toMatchObject({ failed: "" });
    if (!(await isKilled())) break;
    const point = readFileSync(POINTS, "utf8").trim().split("\n").at(-1) ?? "";
    const { side, seconds } = await untilOneLeads(point);
    process.stdout.write(`${point}: a meta leads on the ${side} ensemble after ${seconds} s\n`);
    expect(side).toBe("old");
  }

  expect(readFileSync(POINTS, "utf8")).toContain("after undoing stop meta");
  await expectOn("source");
}, 900_000);

test.each<[string, ActiveSide, Place]>([
  ["the metas have stopped", "target", PRIMARY_META_STOPPED],
  ["only the backup's file is edited", "target", after("pg.edit")],
  ["the rollback has copied", "source", after("pg.ensureStopped")],
])(
  "after a crash when %s, a move in the other direction keeps what the meta has written since",
  async (_, active, place) => {
    const other = active === "target" ? "source" : "target";
    expect(await pegasus.scene.up(to(other))).toMatchObject({ failed: "" });
    expect((await pegasus.scene.up(to(active), diesAt(place))).failed).toContain("dies here");
    await untilOneLeads(place.name);
    await make(`reversed_${before.tables.length}`);

    expect(await pegasus.scene.up(to(other))).toMatchObject({ failed: "" });
    await expectOn(other);
  },
);

test("after a crash once all files are edited, the meta restarts on the target and a rollback keeps its writes", async () => {
  expect(await pegasus.scene.up(to("source"))).toMatchObject({ failed: "" });
  const { primary } = await pegasus.leader();
  const dies = diesAt(after("pg.edit", { host: primary }));
  expect((await pegasus.scene.up(to("target"), dies)).failed).toContain("dies here");
  expect(await untilOneLeads("the edit")).toMatchObject({ side: "new" });
  await make("on_the_target");

  expect(await pegasus.scene.up(to("source"))).toMatchObject({ failed: "" });
  await expectOn("source");
});

test("if the primary is started after the last copy, its file is not edited and the same command copies its writes", async () => {
  expect(await pegasus.scene.up(to("source"))).toMatchObject({ failed: "" });
  const { primary } = await pegasus.leader();
  const told = await betweenSteps(
    (onStep) => pegasus.scene.up(to("target"), onStep),
    after("pg.copyAgain"),
    async () => {
      await pegasus.service(primary, "start");
      await untilOneLeads("its start");
      await make("after_the_last_copy");
    },
  );
  expect(told.failed).toMatch(/was started after the last copy.*Run the same command again/s);
  expect(told.said).not.toContain(`${primary}  edit `);

  expect(await pegasus.scene.up(to("target"))).toMatchObject({ failed: "" });
  await expectOn("target");
});

test("an env that is changed on a meta that has come back is kept, and the same command finishes", async () => {
  expect(await pegasus.scene.up(to("source"))).toMatchObject({ failed: "" });
  for (const active of ["target", "source"] as const) {
    expect((await pegasus.scene.up(to(active), diesAt(after("pg.ensureStopped")))).failed).toContain(
      "dies here",
    );
    await untilOneLeads("the kill");
    await pegasus.shell(`use t1\nset_app_envs business.info ${active}`);
    before = { ...before, tables: (await pegasus.observe()).tables };

    expect(await pegasus.scene.up(to(active))).toMatchObject({ failed: "" });
    await expectOn(active);
  }
});

test("if a meta restarts by itself, writes and stops, the same command copies its writes", async () => {
  expect(await pegasus.scene.up(to("source"))).toMatchObject({ failed: "" });
  expect(await pegasus.scene.forward(to("target"))).toMatchObject({ failed: "" });
  await untilOneLeads("the move");
  await make("before_it_ended");
  await pegasus.service((await pegasus.leader()).primary, "stop");

  expect(await pegasus.scene.up(to("target"))).toMatchObject({ failed: "" });
  await expectOn("target");
});

/**
 * Runs `up` until it kills itself at the next untried point.
 * @returns false if it finished instead
 */
async function isKilled(): Promise<boolean> {
  const child = spawn(process.execPath, [join(FOLDER, "killed.cjs"), ARGS, POINTS], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [said, [code, signal]] = await Promise.all([text(child.stdout), once(child, "close")]);
  if (signal !== "SIGKILL" && code !== 0) throw new Error(said);
  return signal === "SIGKILL";
}

/** Waits until a meta leads and every partition is healthy. No meta may lead on the other ensemble. */
async function untilOneLeads(after: string): Promise<{ side: string; seconds: string }> {
  const began = performance.now();
  const listOf = async (metas = pegasus.metas) => (await view(metas)).view?.zookeeperHosts;
  await until(
    `a meta that leads, after ${after}`,
    async () => ((await listOf()) ? undefined : "it starts"),
    LEADS_WITHIN_MS,
  );
  const seconds = ((performance.now() - began) / 1000).toFixed(1);
  // `observe` would try to create a table, which the meta level `blind` does not allow.
  if ((await view(pegasus.metas)).view?.level !== "blind") await pegasus.observe();
  const each = await Promise.allSettled(pegasus.metas.map((meta) => listOf([meta])));
  const lists = each.flatMap((one) => (one.status === "fulfilled" && one.value ? [one.value] : []));
  expect(lists).toHaveLength(1);
  return { side: lists[0] === pegasus.ensemble("new") ? "new" : "old", seconds };
}

async function make(table: string): Promise<void> {
  expect(await pegasus.shell(`create ${table} -p 1`)).toContain("succeed");
  before = { ...before, tables: [...before.tables, `${before.tables.length + 1} ${table} AVAILABLE 1/3 {}`] };
  await pegasus.observe();
}

async function expectOn(active: ActiveSide): Promise<void> {
  await pegasus.expectOn(active === "target" ? "new" : "old", before);
  if (active === "source") expect(await pegasus.configs()).toEqual(originals);
}
