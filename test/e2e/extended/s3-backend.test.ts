/** Tests a migration, a killed rollback and `destroy` with Pulumi's state in an S3 bucket, which SeaweedFS serves. */
import type { ActiveSide } from "../../../core/engine/operation";
import { startBlockedUp } from "../cutover/blocked-up";
import { createZnodes, readChildren } from "../direct/tree";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { startS3Server, type S3Server } from "../harness/s3-server";
import { useStage } from "../harness/stage";

const WRITTEN_ZNODES = 5;

const stage = useStage({ scenario: "zookeeper", znodes: 200 });
let s3: S3Server | undefined;

beforeAll(async () => {
  s3 = await startS3Server();
  await stage.pulumi.switchBackend(s3.backendEnv);
});
afterAll(() => s3?.stop());

async function expectHealthy(active: ActiveSide): Promise<void> {
  const { code, stdout, stderr } = await stage.runCli("status", "--json");
  expect({ code, stdout, stderr }).toMatchObject({ code: 0 });
  expect(JSON.parse(stdout)).toMatchObject({ active, findings: [] });
}

test("up migrates, and status reads the stack from the bucket", async () => {
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await expectHealthy("target");
});

test("after a rollback is killed, recover works despite the lock in the bucket, and cancel removes that lock", async () => {
  stage.configure((config) => (config["active"] = "source"));
  const { run, waitUntilBlocked } = startBlockedUp(stage.pulumi, "pinned");
  await waitUntilBlocked();
  run.loseMachine();
  await run.done;

  expect(expectRefusal(await stage.pulumi.up())).toMatch(/the stack is currently locked[^]*s3:\/\//);
  expect(await stage.runCli("recover")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("the target accepts writes"),
  });
  await createZnodes(stage.lab.inventory.new, "/after-recover", WRITTEN_ZNODES);

  expectSuccess(await stage.pulumi.run(["cancel", "--yes"]));
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the source is active/);
  await expectHealthy("source");
});

test("destroy empties the stack, and the source keeps what was written to the target", async () => {
  expectSuccess(await stage.pulumi.destroy());
  expect(await stage.pulumi.export()).not.toContain("urn:pulumi");
  expect(await readChildren(stage.lab.inventory.old, "/after-recover")).toHaveLength(WRITTEN_ZNODES);
});
