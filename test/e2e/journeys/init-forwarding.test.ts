/**
 * Tests the shortest path for a new user: `init`, `pulumi up` and `pulumi destroy`. A client that knows
 * only the source's addresses and is never reconfigured keeps its session throughout. Each test continues from the
 * state that the previous test left.
 */
import { findForwardingLeftovers } from "../../lab/forwarding";
import { BRIDGE_ADDRESS } from "../../lab/layout";
import { buildInitOptions } from "../../lab/stack-config";
import { pollUntil } from "../../lab/wait";
import { openNativeSession, type ZooKeeperSession } from "../../lab/zookeeper-session";
import { withZooKeeperSession } from "../direct/tree";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const LOCK = "/lock";

const stage = useStage({ scenario: "zookeeper", znodes: 50 });

let client: ZooKeeperSession;
beforeAll(async () => {
  client = await openNativeSession(stage.lab.inventory.old);
  await client.create(LOCK, "held", "ephemeral");
});
// The lab is already shut down when this hook runs, which is harmless because closing the client needs no server.
afterAll(() => client?.close());

test("init finds the ensemble, and lists the client that it cannot identify", async () => {
  stage.pulumi.configure({ reports: undefined });
  const { code, stdout, stderr } = await stage.runCli(
    "init",
    ...buildInitOptions(stage.lab.inventory),
    "--accept-host-keys",
  );

  expect({ code, stderr }).toMatchObject({ code: 0 });
  expect(stdout).toMatch(new RegExp(`Other clients.*\\n- ${BRIDGE_ADDRESS}`));
});

test("after pulumi up, the client's session writes to the target through the old addresses", async () => {
  expectSuccess(await stage.pulumi.run(["config", "set", "reports", stage.pulumi.reports]));

  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);

  await expectSessionSurvived("new", "/written-while-forwarded");
  expect(await stage.runCli("status")).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(new RegExp(`Forwarded +${BRIDGE_ADDRESS} through`)),
  });
});

test("after pulumi destroy, the same session is back on the source with its writes, and no forwarding is left", async () => {
  expectSuccess(await stage.pulumi.destroy());

  await expectSessionSurvived("old", "/written-after-rollback");
  expect(await client.get("/written-while-forwarded")).toMatchObject({ ephemeral: true });
  expect(await findForwardingLeftovers(stage.lab)).toEqual([]);
});

/** Writes `path` with the client, and reads it and the lock from that ensemble with a separate session. */
async function expectSessionSurvived(side: "old" | "new", path: string): Promise<void> {
  // The C client never replaces an expired session, so a successful request proves that it still has the first one.
  await pollUntil("the client has reconnected", () => client.get(LOCK).then(() => undefined, String));
  await client.create(path, "", "ephemeral");
  await withZooKeeperSession(stage.lab.inventory[side], async (reader) => {
    await reader.sync("/");
    expect(await reader.get(LOCK)).toMatchObject({ data: Buffer.from("held"), ephemeral: true });
    expect(await reader.get(path)).toMatchObject({ ephemeral: true });
  });
}
