/** Pulumi's state is lost after a move. The next `up` takes over what is there, and `destroy` still goes back. */
import { untilWritable } from "../../lab/clickhouse";
import { PulumiStack } from "../../lab/pulumi";
import { useStage } from "./harness/stage";

const stage = useStage({ scenario: "clickhouse-single", oneTest: true });

/** Which process serves on each host, and since when. */
const processes = () =>
  Promise.all(
    [...stage.new, ...stage.clickhouse].map(async ({ name }) => {
      const find = "ps -eo pid,lstart,args | grep -E '[Q]uorumPeerMain|[c]lickhouse-server' | cut -c1-40";
      return (await stage.lab.host(name).exec(["sh", "-c", find])).stdout;
    }),
  );

test("up takes over what is there, restarts nothing, and destroy goes back", async () => {
  expect((await stage.pulumi.up()).code).toBe(0);
  const before = await processes();
  expect(before.every((one) => one !== "")).toBe(true);

  await PulumiStack.create(stage.pulumi.folder, stage.config());
  const again = await stage.pulumi.up();
  expect([again.code, again.output]).toEqual([0, expect.stringContaining("5 created")]);
  expect(await stage.pulumi.outputs()).toMatchObject({ activeSide: "target" });
  expect(await processes()).toEqual(before);

  const { code, output } = await stage.pulumi.destroy();
  expect([code, output]).toEqual([0, expect.stringMatching(/DONE +the source is active/)]);
  await untilWritable(stage.clickhouse);
});
