/**
 * Migrates ClickHouse 18.16 under load with the real Pulumi CLI. This version cannot reload its ZooKeeper settings and
 * rejects inserts without ZooKeeper, so its writers are paused and its servers are restarted.
 */
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const stage = useStage({ clickhouseVersion: "18.16" });

test("up and destroy each restart every server, and nothing acknowledged is missing", async () => {
  stage.configure(undefined, { withLoad: true });
  await stage.startLoad();
  const before = stage.countClickHouseStarts();

  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await stage.expectNoWritesLost("new");
  expect(stage.countClickHouseStarts()).toEqual(before.map((count) => count + 1));

  expect(expectSuccess(await stage.pulumi.destroy())).toMatch(/DONE +the source is active/);
  await stage.expectNoWritesLost("old");
  expect(stage.countClickHouseStarts()).toEqual(before.map((count) => count + 2));
});
