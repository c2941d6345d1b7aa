/** The default strategy: the target follows the source live if it can, in both directions, under load. */
import { withoutFirewall } from "./direct/faults";
import { ended } from "./harness/expect";
import { useStage } from "./harness/stage";

const stage = useStage({ targetVersion: "3.9.4", metrics: true });
beforeAll(() => stage.configure((config) => delete config.options["strategy"], { withLoad: true }));

test("if a host has no firewall, the preview says that the data will move by snapshot", async () => {
  const preview = await withoutFirewall(stage.lab.host("zk-old2"), () => stage.pulumi.preview());
  expect(ended(preview)).toMatch(/Warning +by snapshot, with a longer pause than live, because of zk-old2: /);
});

test("forward, and back by destroy: nothing acknowledged is missing", async () => {
  const load = await stage.startLoad();
  await load.untilWriting();
  const there = ended(await stage.pulumi.up());
  expect(there).toMatch(/follow zk-old\d live until nothing is missing/);
  expect(there).toMatch(/\d+ transactions came out the same; \d+ sessions ended/);
  await stage.expectComplete("new");
  const { writePauseSeconds } = await stage.pulumi.outputs();
  console.log(`writes were paused, in seconds: ${JSON.stringify(writePauseSeconds)}`);

  const back = ended(await stage.pulumi.destroy());
  expect(back).toMatch(/follow zk-new\d live until nothing is missing/);
  await stage.expectComplete("old");
});
