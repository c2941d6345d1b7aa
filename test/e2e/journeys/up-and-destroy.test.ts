/**
 * The real Pulumi CLI migrates an ensemble and ClickHouse under load with the default settings. The CLI is killed while
 * writes are paused, the next `up` resumes, and `destroy` rolls back.
 * Each test continues from the state that the previous test left.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { findForwardingLeftovers } from "../harness/forwarding-leftovers";
import { BRIDGE_ADDRESS } from "../../lab/layout";
import { withZooKeeperSession } from "../direct/tree";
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

test("a client writes to the target through the old addresses, and status lists it", async () => {
  const status = await withZooKeeperSession(stage.lab.inventory.old, async (client) => {
    await client.create("/written-while-forwarded", "", "persistent");
    return stage.runCli("status");
  });
  expect(status).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(new RegExp(`Forwarded +${BRIDGE_ADDRESS} through`)),
  });
});

test("destroy rolls back live, with everything that was written since, and leaves no forwarding", async () => {
  const destroy = expectSuccess(await stage.pulumi.destroy());
  expect(destroy).toMatch(/replicate from zk-new\d until caught up/);
  expect(destroy).not.toContain("no host is touched");
  expect(destroy).toMatch(/DONE +the source is active/);
  await stage.expectNoWritesLost("old");
  await withZooKeeperSession(stage.lab.inventory.old, (client) => client.get("/written-while-forwarded"));
  expect(await findForwardingLeftovers(stage.lab)).toEqual([]);
});
