/**
 * The last release migrates ClickHouse under load, and is killed after the commit. This checkout then operates the stack
 * to its end. `PULUMI_ZOOKEEPER_RELEASE` selects another release, from 0.7.0 on.
 * Each test continues from the state that the previous test left.
 */
import { killUpDuringRepointing } from "../../lab/killed-move";
import { BRIDGE_ADDRESS } from "../../lab/layout";
import { withZooKeeperSession } from "../direct/tree";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";
import {
  chooseRelease,
  expectFinalized,
  expectStatusOk,
  listLeftovers,
  waitForForwardedClients,
} from "./upgraded-stack";

const FORWARDED_ZNODE = "/written-while-forwarded";

const release = chooseRelease("0.9.0");
const stage = useStage({ release, systemd: true });

const configure = (keys: object) =>
  stage.configure((config) => Object.assign(config, keys), { withLoad: true });

test(`${release} is killed after the commit, and leaves its forwarding running`, async () => {
  configure({ active: "target" });
  await stage.startLoad();
  await killUpDuringRepointing(stage.lab, stage.pulumi);

  expect(await stage.pulumi.export()).toContain('"pending_operations"');
  for (const host of stage.old) {
    const leftovers = (await listLeftovers(stage, [host])).join("\n");
    expect(leftovers).toMatch(/\d+ .*forwarding-proxy\.py/);
    expect(leftovers).toMatch(/\d+ .*forward-2181\/keeper/);
    expect(leftovers).toMatch(/pulumi-zookeeper-forward-2181\.service +loaded +active/);
  }
});

test("this checkout finishes the move", async () => {
  await stage.upgradeToCheckout();
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await stage.expectNoWritesLost("new");
  await expectStatusOk(stage, { active: "target" });
});

test("status lists a client of the earlier release's proxy", async () => {
  const { stdout } = await withZooKeeperSession(stage.lab.inventory.old, async (client) => {
    await client.create(FORWARDED_ZNODE, "", "persistent");
    return stage.runCli("status");
  });
  expect(stdout).toMatch(new RegExp(`Forwarded +.*${BRIDGE_ADDRESS}`));
});

test("the rollback keeps every write, and removes what the earlier release ran on the old hosts", async () => {
  configure({ active: "source" });
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the source is active/);
  await stage.expectNoWritesLost("old");
  await withZooKeeperSession(stage.lab.inventory.old, (client) => client.get(FORWARDED_ZNODE));
  expect(await listLeftovers(stage, stage.old)).toEqual([]);
});

test("a second migration keeps every write", async () => {
  configure({ active: "target" });
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await stage.expectNoWritesLost("new");
});

test("finalizing leaves only the target running", async () => {
  await waitForForwardedClients(stage);
  configure({ active: "target", finalized: true });
  expectSuccess(await stage.pulumi.up());
  await stage.expectNoWritesLost("new");
  await expectFinalized(stage);
});
