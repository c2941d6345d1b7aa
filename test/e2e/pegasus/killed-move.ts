/** Kills `pulumi up` in the middle of a Pegasus move. */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { waitFor } from "../../../core/engine/wait";
import { PegasusClients } from "../../lab/pegasus/clients";
import { PegasusCluster } from "../direct/pegasus";
import { expectBackgroundRecovery } from "../harness/background-recovery";
import { expectSuccess } from "../harness/expect";
import type { StackConfig, Stage } from "../harness/stage";

const RUN_TIMEOUT_MS = 300_000;

/** Expects that Pegasus keeps its state on both sides, and every write that it has acknowledged. */
export async function expectKilledMoveResumesAndRollsBack(
  stage: Stage,
  configure: (config: StackConfig) => void = () => undefined,
): Promise<void> {
  const pegasus = new PegasusCluster(stage.lab);
  const before = await pegasus.readStateOnceHealthy();
  stage.configure(configure);

  const { lost } = await PegasusClients.measureClientImpact(pegasus.metas, async () => {
    await killUpOnce(stage, () => pegasus.areAllMetasStopped(), "loseMachine");
    expect(await pegasus.areAllMetasStopped()).toBe(true);
    expectSuccess(await stage.pulumi.run(["cancel", "--yes"]));
    expect(expectSuccess(await stage.pulumi.up())).toContain("resuming: ");
    await pegasus.expectHealthyOnEnsemble("new", before);

    stage.configure((config) => configure(Object.assign(config, { active: "source" })));
    expectSuccess(await stage.pulumi.up());
    await pegasus.expectHealthyOnEnsemble("old", before);
  });
  expect(lost).toEqual([]);
}

/** Expects that Pegasus serves from the source again, although no command follows the kill. */
export async function expectKilledMoveIsUndoneInBackground(stage: Stage): Promise<void> {
  const pegasus = new PegasusCluster(stage.lab);
  const before = await pegasus.readStateOnceHealthy();
  rmSync(join(stage.pulumi.reports, "progress.log"), { force: true });

  await killUpOnce(stage, () => pegasus.areAllMetasStopped(), "end");

  await expectBackgroundRecovery(stage);
  await pegasus.expectHealthyOnEnsemble("old", before);
  expectSuccess(await stage.pulumi.run(["cancel", "--yes"]));
}

/** The provider blocks at each of its journal entries, so the kill hits the same step on a machine of any speed. */
export async function killUpOnce(
  { pulumi }: Stage,
  isDue: () => Promise<boolean>,
  kill: "end" | "loseMachine",
): Promise<void> {
  const directory = mkdtempSync(join(pulumi.folder, "crash-point-"));
  const file = join(directory, "entries.json");
  const NODE_OPTIONS = `--require "${require.resolve("../lifecycle/crash-points.cjs")}"`;
  const run = pulumi.start(["up", "--yes", "--skip-preview"], {
    env: { NODE_OPTIONS, CRASH_POINT_FILE: file },
  });
  let hasEnded = false;
  void run.done.finally(() => (hasEnded = true));
  const observeCrashPoint = async () => {
    if (!existsSync(file)) return { done: hasEnded, found: run.output };
    if (await isDue()) return { done: true, found: "due" };
    rmSync(file);
    return { done: false, found: run.output };
  };
  const { found } = await waitFor(observeCrashPoint, { timeoutMs: RUN_TIMEOUT_MS, everyMs: 10 });
  run[kill]();
  await run.done;
  rmSync(directory, { recursive: true });
  expect(found).toBe("due");
}
