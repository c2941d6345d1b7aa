/**
 * Tests the method `rolling` with the fake Pegasus. Wherever the operator is killed after the cutover, clients must keep
 * reading and writing, a meta server must keep accepting changes, and a later run must finish the job.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { ActiveSide } from "../../../core/engine/operation";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { bundlePrograms } from "../../lab/bundle";
import { getCheckoutDir, LAB_NUMBER } from "../../lab/layout";
import { PEGASUS_SERVICE } from "../../lab/pegasus-hosts";
import { PegasusClients } from "../../lab/pegasus/clients";
import { pollUntil } from "../../lab/wait";
import { PegasusScene, type PegasusClusterState } from "../direct/pegasus";

const WORK_DIRECTORY = join(getCheckoutDir(), `.lab/killed-${LAB_NUMBER}`);
const [ARGS, POINTS] = [join(WORK_DIRECTORY, "args.json"), join(WORK_DIRECTORY, "points.txt")];
/** Pegasus's default. The lab's shorter lease does not outlast the restart of a fake meta server on a busy machine. */
const LEASE_SECONDS = 20;

let pegasus: PegasusScene;
let before: PegasusClusterState;
let originals: string[];
let envChanges = 0;
beforeAll(async () => {
  mkdirSync(WORK_DIRECTORY, { recursive: true });
  await bundlePrograms([join(__dirname, "../direct/killed-after-cutover.ts")], WORK_DIRECTORY, ["ssh2"]);
  pegasus = await PegasusScene.open();
  await pegasus.setLeaseAndRestart(LEASE_SECONDS);
  before = await pegasus.readStateOnceHealthy();
  originals = await pegasus.hashMetaConfigs();
});
afterAll(() => pegasus?.close());

const buildArgs = (active: ActiveSide, choices = {}): MigrationArgs => ({
  ...pegasus.buildArgs("rolling", (consumer) => Object.assign(consumer, choices)),
  active,
});

test.each(["target", "source"] as const)(
  "a kill after each kind of step on the way to the %s fails no request, and a later run finishes",
  async (active) => {
    writeFileSync(POINTS, "");
    const { primary, backup } = await pegasus.findMetaRoles();

    const impact = await PegasusClients.measureClientImpact(pegasus.metas, async () => {
      while (await spawnUp(buildArgs(active)).wasKilled) await changeTableEnv();
    });

    const points = readFileSync(POINTS, "utf8").trim().split("\n");
    process.stdout.write(`killed after ${points.join(", ")}: ${JSON.stringify(impact)}\n`);
    expect(points.filter((point) => /^(pg\.|restart meta)/.test(point))).toEqual([
      "pg.record",
      "pg.edit",
      `restart meta ${backup}`,
      `restart meta ${primary}`,
      "pg.verifyServing",
    ]);
    expect(impact).toMatchObject({ failed: [], lost: [] });
    await pegasus.expectHealthyOnEnsemble(active === "target" ? "new" : "old", before);
    if (active === "source") expect(await pegasus.hashMetaConfigs()).toEqual(originals);
  },
  900_000,
);

describe("a cluster that is declared after a forwarded move", () => {
  test("keeps its meta servers' processes through the move", async () => {
    const processes = await readMetaProcesses();
    expect(await pegasus.scene.up({ ...buildArgs("target"), consumers: [] })).toMatchObject({ failed: "" });
    await changeTableEnv();
    expect(await readMetaProcesses()).toEqual(processes);
  });

  test("keeps its primary running if a backup does not start", async () => {
    const { primary, backup } = await pegasus.findMetaRoles();
    const process = await pegasus.readServerPidAndStartTime(primary);
    const { failed } = await pegasus.scene.up(buildArgs("target", { start: "false" }));
    expect(failed).toContain(`${backup}: "false" ended with exit code 1`);
    expect(failed).toContain("pegasus already uses the target");
    await changeTableEnv();
    expect(await pegasus.readServerPidAndStartTime(primary)).toBe(process);
  });

  test("gets its primary back if the operator is killed between stop and start, and later its level", async () => {
    const { primary } = await pegasus.findMetaRoles();
    await pegasus.runPegasusShell("set_meta_level lively");
    const waitForKill = "touch /run/stopped; until [ -e /run/killed ]; do sleep 0.05; done";
    const start = `[ "$(hostname)" != ${primary} ] || { ${waitForKill}; }; ${PEGASUS_SERVICE} start`;

    const impact = await PegasusClients.measureClientImpact(pegasus.metas, async () => {
      // The program does not kill itself, because the previous tests have listed every step in POINTS.
      const up = spawnUp(buildArgs("target", { start }));
      await pollUntil("the primary's stop", async () => {
        const { code } = await pegasus.lab.host(primary).exec(["test", "-e", "/run/stopped"]);
        return code === 0 ? undefined : "it still runs";
      });
      up.child.kill("SIGKILL");
      expect(await up.wasKilled).toBe(true);
      await pegasus.scene.runOnHost(primary, "touch /run/killed");
      await changeTableEnv();
    });

    expect(impact).toMatchObject({ failed: [], lost: [] });
    expect(await pegasus.scene.up(buildArgs("target", { start }))).toMatchObject({ failed: "" });
    await pegasus.expectHealthyOnEnsemble("new", { ...before, level: "lively" });
  });
});

/** Starts an `up` that kills itself after the first step that POINTS does not list. */
function spawnUp(args: MigrationArgs) {
  writeFileSync(ARGS, JSON.stringify(args));
  const child = spawn(process.execPath, [join(WORK_DIRECTORY, "killed-after-cutover.cjs"), ARGS, POINTS], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const wasKilled = Promise.all([text(child.stdout), once(child, "close")]).then(
    ([output, [code, signal]]) => {
      if (signal !== "SIGKILL" && code !== 0) throw new Error(output);
      return signal === "SIGKILL";
    },
  );
  return { child, wasKilled };
}

/** Proves that a meta server leads and can write to ZooKeeper, and adds the change to the expected state. */
async function changeTableEnv(): Promise<void> {
  const value = `change${++envChanges}`;
  await pollUntil("a meta that changes an env", async () => {
    const output = await pegasus.runPegasusShell(`use t1\nset_app_envs business.info ${value}`);
    return output.includes("succeed") ? undefined : output;
  });
  const { tables } = await pegasus.readStateOnceHealthy();
  expect(tables.at(-1)).toContain(value);
  before = { ...before, tables: [...before.tables.slice(0, -1), ...tables.slice(-1)] };
}

function readMetaProcesses(): Promise<string[]> {
  return Promise.all(pegasus.metas.map(({ name }) => pegasus.readServerPidAndStartTime(name)));
}
