/** A cluster in the middle of an upgrade: one replica runs 24.8, the other 25.8. Its clients are never paused. */
import { queryClickHouse } from "../../lab/clickhouse";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const stage = useStage({ clickhouseVersion: ["24.8", "25.8"] });

test("up and destroy fail no statement, restart no server and lose no row", async () => {
  const versions = await Promise.all(
    stage.clickhouse.map((host) => queryClickHouse(host, "SELECT version()")),
  );
  expect(versions).toEqual([expect.stringMatching(/^24\.8\./), expect.not.stringMatching(/^24\.8\./)]);
  await stage.startUnpausedLoad();

  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await stage.expectClientsUndisturbed("new");

  expect(expectSuccess(await stage.pulumi.destroy())).toMatch(/DONE +the source is active/);
  await stage.expectClientsUndisturbed("old");
});
