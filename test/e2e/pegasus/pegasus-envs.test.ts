/**
 * A Pegasus recovery resets each table's envs to the values with which its replicas were created. A move must preserve
 * the current values in both directions, and must not be stopped by its own canary table. The tests share one lab, and
 * each continues from the state that the previous test left.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import { runWithFaultBetweenSteps, simulateCrashAtPoint } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { PegasusScene, type PegasusMethod } from "../direct/pegasus";

const ALLOWED = "replica_access_controller.allowed_users";

let pegasus: PegasusScene;
beforeAll(async () => {
  pegasus = await PegasusScene.open("pegasus-single");
  await pegasus.runPegasusShell(
    "create orders -p 1 -e replica.write_throttling=1000*delay*100,business.info=old",
  );
});
afterAll(() => pegasus?.close());

function buildArgs(method: PegasusMethod, active: ActiveSide, choices: Record<string, unknown> = {}) {
  const change = { canary: true, healthTimeoutSeconds: 20, ...choices };
  return { ...pegasus.buildArgs(method, (consumer) => Object.assign(consumer, change)), active };
}

const runShellCommandOnOrdersTable = (command: string) => pegasus.runPegasusShell(`use orders\n${command}`);

/** Lists the tables that have not been dropped, which must never include a canary table. */
async function listLiveTables(): Promise<string[]> {
  return (await pegasus.readStateOnceHealthy()).tables.filter((line) => !line.includes(" DROPPED "));
}

test("a migration by recovery keeps added, changed and deleted envs, including a change just before the metas stop", async () => {
  await runShellCommandOnOrdersTable(`set_app_envs replica.write_throttling 5000*delay*10 ${ALLOWED} alice`);
  await runShellCommandOnOrdersTable("del_app_envs business.info");
  let before: string[] = [];

  const { output, failed } = await runWithFaultBetweenSteps(
    (onStep) => pegasus.scene.up(buildArgs("recover", "target"), onStep),
    afterStep("pg.record"),
    async () => {
      await runShellCommandOnOrdersTable(`set_app_envs ${ALLOWED} alice,mallory`);
      before = await listLiveTables();
    },
  );

  expect(failed).toBe("");
  expect(before.at(-1)).toContain(
    `{"replica.write_throttling":"5000*delay*10","${ALLOWED}":"alice,mallory"}`,
  );
  expect(await listLiveTables()).toEqual(before);
  expect(output.match(/canary: create a table/g)).toHaveLength(2);
  const journal = await pegasus.scene.runOnHost("zk-old1", "cat /var/lib/pulumi-zookeeper/*/journal.jsonl");
  expect(journal + output).not.toContain("alice");
});

test("a rollback by recovery is refused for what it would lose, and once accepted resumes after a kill", async () => {
  await runShellCommandOnOrdersTable(`set_app_envs ${ALLOWED} bob`);
  await pegasus.runPegasusShell("add_dup orders other_cluster");
  const before = await listLiveTables();
  const refused = await pegasus.scene.up(buildArgs("recover", "source"));
  expect(refused.failed).toMatch(/1 duplications: table 4 #\d+.*acceptLost: true/s);
  expect(refused.output).not.toContain("stop (");

  const back = buildArgs("recover", "source", { acceptLost: true });
  expect(
    (await pegasus.scene.up(back, simulateCrashAtPoint(afterStep("stop recovered meta")))).failed,
  ).toContain("dies here");
  expect((await pegasus.scene.up(back)).failed).toBe("");

  expect(await listLiveTables()).toEqual(before);
});

test("a rollback ignores the envs of a recovery that was killed before it restored them", async () => {
  await runShellCommandOnOrdersTable(`set_app_envs ${ALLOWED} carol`);
  const before = await listLiveTables();
  const killed = await pegasus.scene.up(
    buildArgs("recover", "target"),
    simulateCrashAtPoint(afterStep("stop recovered meta")),
  );
  expect(killed.failed).toContain("dies here");

  const { output, failed } = await pegasus.scene.up(buildArgs("recover", "source"));

  expect(failed).toBe("");
  expect(output).toContain("recover -f");
  expect(await listLiveTables()).toEqual(before);
});

test("with method copy, an env with another value stops the repointing until acceptLost is set", async () => {
  const { failed } = await runWithFaultBetweenSteps(
    (onStep) => pegasus.scene.up(buildArgs("copy", "target"), onStep),
    afterStep("pg.record"),
    () => runShellCommandOnOrdersTable(`set_app_envs ${ALLOWED} mallory`),
  );

  expect(failed).toMatch(/table orders \(4\): the env \S+allowed_users has another value.*acceptLost: true/s);
  expect(failed).not.toMatch(/carol|mallory/);
  expect((await pegasus.scene.up(buildArgs("copy", "target", { acceptLost: true }))).failed).toBe("");
});
