/**
 * ClickHouse and Pegasus use the same ensemble. One `pulumi up` moves both, with one fence, one copy and one timeline,
 * while both are written to. One `pulumi destroy` brings both back, with everything that was written since.
 */
import { METRIKA_XML, untilWritable } from "../../lab/clickhouse";
import type { Load } from "../../lab/load/process";
import { PegasusCluster } from "./direct/pegasus";
import { serversOf } from "./harness/connections";
import { ended } from "./harness/expect";
import { useStage } from "./harness/stage";

const stage = useStage({ znodes: 1_000, scenario: "full" });

test("one up moves both, one destroy brings both back", async () => {
  const pegasus = new PegasusCluster(stage.lab);
  const before = await pegasus.look();
  const originals = [await pegasus.configs(), await metrikas()];
  stage.configure(undefined, { withLoad: true });
  const load = await stage.startLoad();
  await load.untilWriting();

  const text = ended(await stage.pulumi.up());
  // Pulumi prints each line at once, and again at the end.
  expect(new Set(text.match(/fence [\d.]+ s, copy.*/g)).size).toBe(1);
  expect(text).toMatch(/WRITES RESUMED: clickhouse, after [\d.]+ s/);
  expect(text).toMatch(/WRITES RESUMED: pegasus, after [\d.]+ s/);
  await pegasus.expectOn("new", before);
  await expectComplete(load, "new");

  await pegasus.shell("create made_on_new -p 4");
  const withMore = await pegasus.look();
  ended(await stage.pulumi.destroy());
  await pegasus.expectOn("old", withMore);
  await expectComplete(load, "old");
  expect([await pegasus.configs(), await metrikas()]).toEqual(originals);
});

async function expectComplete(load: Load, side: "old" | "new"): Promise<void> {
  await load.untilWriting();
  await untilWritable(stage.clickhouse);
  const wanted = stage[side].map(({ address }) => address);
  for (const { name } of stage.clickhouse) {
    const servers = await serversOf(stage.lab.host(name));
    expect([name, servers.length > 0, servers.filter((server) => !wanted.includes(server))]).toEqual([
      name,
      true,
      [],
    ]);
  }
  await stage.expectComplete(side);
}

function metrikas(): Promise<string[]> {
  return Promise.all(
    stage.clickhouse.map(
      async ({ name }) => (await stage.lab.host(name).exec(["sha256sum", METRIKA_XML])).stdout,
    ),
  );
}
