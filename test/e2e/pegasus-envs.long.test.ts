/**
 * A Pegasus recovery resets each table's envs to the values with which its replicas were created. A move must preserve
 * the current values in both directions, and must not be stopped by its own canary table. The tests share one lab, and
 * each continues from the state that the previous test left.
 */
import type { ActiveSide } from "../../core/engine/operation";
import { betweenSteps, diesAt } from "./direct/faults";
import { after } from "./direct/places";
import { PegasusScene, type Method } from "./direct/pegasus";

const ALLOWED = "replica_access_controller.allowed_users";

let pegasus: PegasusScene;
beforeAll(async () => {
  pegasus = await PegasusScene.open("pegasus-single");
  await pegasus.shell("create orders -p 1 -e replica.write_throttling=1000*delay*100,business.info=old");
});
afterAll(() => pegasus?.close());

function by(method: Method, active: ActiveSide, choices: Record<string, unknown> = {}) {
  const change = { canary: true, healthTimeoutSeconds: 20, ...choices };
  return { ...pegasus.args(method, (consumer) => Object.assign(consumer, change)), active };
}

const configure = (command: string) => pegasus.shell(`use orders\n${command}`);

/** Lists the tables that have not been dropped, which must never include a canary table. */
async function tables(): Promise<string[]> {
  return (await pegasus.observe()).tables.filter((line) => !line.includes(" DROPPED "));
}

test("a migration by recovery keeps added, changed and deleted envs, including a change just before the metas stop", async () => {
  await configure(`set_app_envs replica.write_throttling 5000*delay*10 ${ALLOWED} alice`);
  await configure("del_app_envs business.info");
  let before: string[] = [];

  const { said, failed } = await betweenSteps(
    (onStep) => pegasus.scene.up(by("recover", "target"), onStep),
    after("pg.record"),
    async () => {
      await configure(`set_app_envs ${ALLOWED} alice,mallory`);
      before = await tables();
    },
  );

  expect(failed).toBe("");
  expect(before.at(-1)).toContain(
    `{"replica.write_throttling":"5000*delay*10","${ALLOWED}":"alice,mallory"}`,
  );
  expect(await tables()).toEqual(before);
  expect(said.match(/canary: create a table/g)).toHaveLength(2);
  const journal = await pegasus.scene.on("zk-old1", "cat /var/lib/pulumi-zookeeper/*/journal.jsonl");
  expect(journal + said).not.toContain("alice");
});

test("a rollback by recovery is refused for what it would lose, and once accepted resumes after a kill", async () => {
  await configure(`set_app_envs ${ALLOWED} bob`);
  await pegasus.shell("add_dup orders other_cluster");
  const before = await tables();
  const refused = await pegasus.scene.up(by("recover", "source"));
  expect(refused.failed).toMatch(/1 duplications: table 4 #\d+.*acceptLost: true/s);
  expect(refused.said).not.toContain("stop (");

  const back = by("recover", "source", { acceptLost: true });
  expect((await pegasus.scene.up(back, diesAt(after("stop recovered meta")))).failed).toContain("dies here");
  expect((await pegasus.scene.up(back)).failed).toBe("");

  expect(await tables()).toEqual(before);
});

test("a rollback ignores the envs of a recovery that was killed before it restored them", async () => {
  await configure(`set_app_envs ${ALLOWED} carol`);
  const before = await tables();
  const killed = await pegasus.scene.up(by("recover", "target"), diesAt(after("stop recovered meta")));
  expect(killed.failed).toContain("dies here");

  const { said, failed } = await pegasus.scene.up(by("recover", "source"));

  expect(failed).toBe("");
  expect(said).toContain("recover -f");
  expect(await tables()).toEqual(before);
});

test("with method copy, an env with another value stops the repointing until acceptLost is set", async () => {
  const { failed } = await betweenSteps(
    (onStep) => pegasus.scene.up(by("copy", "target"), onStep),
    after("pg.record"),
    () => configure(`set_app_envs ${ALLOWED} mallory`),
  );

  expect(failed).toMatch(/table orders \(4\): the env \S+allowed_users has another value.*acceptLost: true/s);
  expect(failed).not.toMatch(/carol|mallory/);
  expect((await pegasus.scene.up(by("copy", "target", { acceptLost: true }))).failed).toBe("");
});
