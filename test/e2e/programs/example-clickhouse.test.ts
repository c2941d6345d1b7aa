/** Runs examples/clickhouse, a user's own program with the three resources, under load. */
import { useExamples, useLabClickHouse } from "../harness/example";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "clickhouse-single" });
const installExample = useExamples(stage);

test("the three resources migrate, and removing the migration from the program rolls back", async () => {
  const example = await installExample("clickhouse");
  useLabClickHouse(stage, example);
  await stage.startLoad();
  const onlyEnsemble = example.program.slice(0, example.program.indexOf("const migration"));

  const preview = await example.runRoundTrips((side) => stage.expectNoWritesLost(side), onlyEnsemble);
  expect(preview).toMatch(/Inherited .*maxClientCnxns=1000/);
});
