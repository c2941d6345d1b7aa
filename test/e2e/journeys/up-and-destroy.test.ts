/**
 * The real Pulumi CLI migrates an ensemble and ClickHouse under load with the default settings. The CLI is killed while
 * writes are paused, the next `up` resumes, and `destroy` rolls back.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expectSuccess } from "../harness/expect";
import { createMigrationHold, WAIT_WHILE_HELD } from "../harness/hold";
import { useStage } from "../harness/stage";

const stage = useStage();

test("if up is killed while writes are paused, the next up resumes and loses no acknowledged write", async () => {
  stage.configure(
    (config) => {
      const { clickhouse } = config["consumers"] as { clickhouse: { writers: { pause: object[] } } };
      clickhouse.writers.pause.push({ run: WAIT_WHILE_HELD, on: "ck1" });
    },
    { withLoad: true },
  );
  await stage.startLoad();
  const hold = await createMigrationHold(stage.lab, [{ name: "ck1" }]);

  const killed = stage.pulumi.start(["up", "--yes", "--skip-preview"]);
  await hold.waitUntilReached().finally(() => killed.end());
  await killed.done;
  const progress = readFileSync(join(stage.pulumi.reports, "progress.log"), "utf8");
  expect(progress).toMatch(/zk-old\d has rejoined[^]*WRITES PAUSED/);
  expect(progress).toMatch(/replicate from zk-old\d until caught up/);
  await hold.release();
  expectSuccess(await stage.pulumi.run(["cancel", "--yes"]));

  const up = expectSuccess(await stage.pulumi.up());
  expect(up).toContain("resuming: move to the target");
  expect(up).toMatch(/DONE +the target is active/);
  await stage.expectNoWritesLost("new");
});

test("destroy rolls back live, with everything that was written since", async () => {
  const destroy = expectSuccess(await stage.pulumi.destroy());
  expect(destroy).toMatch(/replicate from zk-new\d until caught up/);
  expect(destroy).toMatch(/DONE +the source is active/);
  await stage.expectNoWritesLost("old");
});
