/**
 * The end-to-end test of `npm test`: the real Pulumi CLI moves an ensemble and ClickHouse with the default strategy,
 * under load. It is killed while writes are paused, the next `up` goes on, and `destroy` rolls back.
 */
import { ended } from "./harness/expect";
import { useStage } from "./harness/stage";

/** While this file exists on the ClickHouse host, the writers' pause does not return. */
const HOLD = "/root/hold";

const stage = useStage();

test("up is killed while writes are paused; the next up goes on, and nothing acknowledged is missing", async () => {
  stage.configure(
    (config) => {
      const { clickhouse } = config["consumers"] as { clickhouse: { writers: { pause: object[] } } };
      clickhouse.writers.pause.push({ run: `while [ -e ${HOLD} ]; do sleep 0.05; done`, on: "ck1" });
    },
    { withLoad: true },
  );
  await stage.startLoad();
  await stage.lab.host("ck1").exec(["touch", HOLD]);

  const killed = stage.pulumi.start(["up", "--yes", "--skip-preview"]);
  await killed.printed(/WRITES PAUSED/, 300_000).finally(() => killed.end());
  expect((await killed.done).output).toMatch(/follow zk-old\d live until nothing is missing/);
  await stage.lab.host("ck1").exec(["rm", HOLD]);
  ended(await stage.pulumi.run(["cancel", "--yes"]));

  const up = ended(await stage.pulumi.up());
  expect(up).toContain("going on with: move to the target");
  expect(up).toMatch(/DONE +the target is active/);
  await stage.expectComplete("new");
});

test("destroy rolls back live, with everything that was written since", async () => {
  const destroy = ended(await stage.pulumi.destroy());
  expect(destroy).toMatch(/follow zk-new\d live until nothing is missing/);
  expect(destroy).toMatch(/DONE +the source is active/);
  await stage.expectComplete("old");
});
