/** Runs examples/typescript, which has the component, under load. */
import { useExamples, useLabClickHouse } from "../harness/example";
import { useStage } from "../harness/stage";

const stage = useStage();
const installExample = useExamples(stage);

test("the component migrates live and rolls back", async () => {
  const example = await installExample("typescript");
  useLabClickHouse(stage, example);
  await stage.startLoad();

  await example.runRoundTrips((side) => stage.expectNoWritesLost(side));
});
