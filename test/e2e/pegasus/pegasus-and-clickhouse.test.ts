/**
 * ClickHouse and Pegasus share an ensemble. One `pulumi up` migrates both under load, with a single fence, cutover and
 * timeline, and one `pulumi destroy` rolls both back with all later writes. None of the stack's secrets may leak.
 */
import { join } from "node:path";
import { METRIKA_XML, waitForWritableTables } from "../../lab/clickhouse";
import type { Load } from "../../lab/load/process";
import { PegasusCluster } from "../direct/pegasus";
import { FIRST_STEP } from "../direct/run-points";
import { listConnectedServers } from "../harness/connections";
import { expectSuccess } from "../harness/expect";
import { waitForRunPoint } from "../harness/journal";
import { plantSecrets, type Secrets } from "../harness/secrets";
import { useStage } from "../harness/stage";

const stage = useStage({ znodes: 1_000, scenario: "full" });

let secrets: Secrets;
beforeAll(async () => {
  secrets = await plantSecrets(stage, { withLoad: true });
});
afterAll(() => secrets?.end());

test("one up moves both, one destroy brings both back, and no secret is left or shown", async () => {
  const pegasus = new PegasusCluster(stage.lab);
  const before = await pegasus.readStateOnceHealthy();
  const originals = [await pegasus.hashMetaConfigs(), await hashMetrikaFiles()];
  const load = await stage.startLoad();
  await load.waitForWrites();

  // Pauses the load until the move has begun, because the saved plan includes the tree's size and would be violated.
  await load.sendCommand("pause");
  const planFile = join(stage.pulumi.folder, "plan.json");
  const review = expectSuccess(await stage.pulumi.preview(["--diff", "--save-plan", planFile]));
  const since = new Date();
  const up = stage.pulumi.start(["up", "--yes", "--skip-preview", "--diff", "--plan", planFile]);
  await waitForRunPoint(stage.lab, FIRST_STEP, since);
  await load.sendCommand("resume");
  const text = expectSuccess(await up.done);
  // Expects a single timeline. The set removes duplicates, because Pulumi prints each line again in its summary.
  expect(new Set(text.match(/fence [\d.]+ s, cutover.*/g)).size).toBe(1);
  expect(text).toMatch(/WRITES RESUMED: clickhouse/);
  // Pegasus has no writers to pause, so its pause ends at the cutover.
  expect(text).toMatch(/WRITES RESUMED: forwarded clients/);
  await pegasus.expectHealthyOnEnsemble("new", before);
  await expectNoWritesLost(load, "new");
  secrets.expectNoLeaks([
    review,
    text,
    await stage.pulumi.export(),
    JSON.stringify(await stage.pulumi.outputs()),
  ]);

  await pegasus.runPegasusShell("create made_on_new -p 4");
  const withMore = await pegasus.readStateOnceHealthy();
  secrets.expectNoLeaks([expectSuccess(await stage.pulumi.destroy(["--diff"]))]);
  await pegasus.expectHealthyOnEnsemble("old", withMore);
  await expectNoWritesLost(load, "old");
  expect([await pegasus.hashMetaConfigs(), await hashMetrikaFiles()]).toEqual(originals);
});

async function expectNoWritesLost(load: Load, side: "old" | "new"): Promise<void> {
  await load.waitForWrites();
  await waitForWritableTables(stage.clickhouse);
  const wanted = stage[side].map(({ address }) => address);
  for (const { name } of stage.clickhouse) {
    const servers = await listConnectedServers(stage.lab.host(name));
    expect([name, servers.length > 0, servers.filter((server) => !wanted.includes(server))]).toEqual([
      name,
      true,
      [],
    ]);
  }
  await stage.expectNoWritesLost(side);
}

function hashMetrikaFiles(): Promise<string[]> {
  return Promise.all(
    stage.clickhouse.map(
      async ({ name }) => (await stage.lab.host(name).exec(["sha256sum", METRIKA_XML])).stdout,
    ),
  );
}
