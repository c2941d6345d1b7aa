/** What a rollback or an undo refuses, and what it leaves behind, on fake hosts. */
import {
  CLICKHOUSE,
  createDataDirectory,
  fake,
  buildMigrationArgs,
  buildHistoryAfterMove,
  NEW,
  OLD,
  prepareStepInShell,
  setServerState,
} from "./fake-migration";
import { describeUndo } from "../../../core/engine/plan-text";
import { listSteps, type Plan } from "../../../core/engine/step";
import { isTargetUnused } from "../../../core/migration/state/unused";
import { toStepArguments } from "../../../core/migration/state/args";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { planRollback } from "../../../core/migration/prepare/rollback";
import { handlers } from "../../../core/migration/session/handlers";
import { isDisabled, disableServer } from "../../../core/zookeeper/server/disable";
import { createTestContext } from "../runtime";
import { EXISTING_ENSEMBLE } from "../zookeeper/samples";

const SHARED = { strategy: "snapshot", fence: "consumersOnly" };

/** Plans a rollback with the arguments `now`, after a migration that ran with the arguments `then`. */
async function planRollbackWithArgs(now: object, then = now): Promise<Plan> {
  setServerState(NEW, "serving");
  return (
    await planRollback({
      runtime: fake.runtime,
      args: buildMigrationArgs(now),
      history: buildHistoryAfterMove(buildMigrationArgs(then)),
    })
  ).plan;
}

const describeUndoOfSteps = (of: Plan, begunSteps = listSteps(of)) =>
  describeUndo({ plan: of, begunSteps }).join("\n");

test.each(["serving", "stopped"] as const)(
  "a %s source that has taken writes is not replaced",
  async (how) => {
    setServerState(OLD, how);
    await planRollbackWithArgs(SHARED);
    fake.writtenSince = ["create /others"];
    await expect(planRollbackWithArgs(SHARED)).rejects.toThrow(
      "create /others in the source's logs since the fence",
    );
    await planRollbackWithArgs({ ...SHARED, acceptDataLoss: true });
  },
);

test("accepting other clients of the target does not stop a source that others share", async () => {
  setServerState(OLD, "serving", { client: true });
  await expect(planRollbackWithArgs(SHARED)).rejects.toThrow("10.0.0.99");
  await expect(planRollbackWithArgs({ ...SHARED, acceptForeignClients: true })).rejects.toThrow("10.0.0.99");
  await planRollbackWithArgs({ ...SHARED, acceptForeignClients: true, acceptDataLoss: true });
});

test("a rollback that fails early restarts the source only if the journal shows it as shared", async () => {
  const describeUndoOfFirstStages = (of: Plan) =>
    describeUndoOfSteps(of, listSteps({ stages: of.stages.slice(0, 3) }));
  expect(describeUndoOfFirstStages(planMoveOffline(buildMigrationArgs(SHARED), "source"))).toMatch(
    /zk-old1.* start/,
  );
  expect(describeUndoOfFirstStages(await planRollbackWithArgs({ strategy: "snapshot" }, SHARED))).toMatch(
    /zk-old1.* start/,
  );
  expect(describeUndoOfFirstStages(await planRollbackWithArgs(SHARED, { strategy: "snapshot" }))).not.toMatch(
    /zk-old1.* start/,
  );
});

test("after a rollback or standby is undone, the old servers still cannot start", async () => {
  const dataDir = createDataDirectory();
  const args = buildMigrationArgs({ source: { ...EXISTING_ENSEMBLE, dataDir, clientPort: 1 } });
  fake.runtime.withArguments(toStepArguments(args));
  const steps = listSteps(planMoveOffline(args, "source")).filter(({ host }) => host === "zk-old1");
  const server = { dataDir, dataLogDir: dataDir, alone: false };
  const start = prepareStepInShell(
    steps.find(({ kind }) => kind === "zk.start")!,
    "follower",
  );
  await disableServer(start.host, server);
  await start.handler.apply(start.context);
  expect(await isDisabled(start.host, server)).toBe(false);
  const toUndo = steps.filter(({ undo, kind }) => undo && kind !== "zk.closePort");
  for (const step of toUndo.reverse())
    await handlers[step.kind]!.undo?.(createTestContext(step, fake.runtime));
  expect(await isDisabled(start.host, server)).toBe(true);
});

test.each(["live", "snapshot"])(
  "undoing a move by %s stops the target before it opens its port",
  (strategy) => {
    expect(describeUndoOfSteps(planMoveOffline(buildMigrationArgs({ strategy }), "target"))).toMatch(
      /zk-new3 +stop\n.*zk-new3 +open the port/s,
    );
  },
);

test("a target that does not answer does not count as unused", async () => {
  const args = buildMigrationArgs({
    strategy: "snapshot",
    consumers: [CLICKHOUSE],
    fence: "consumersOnly",
  });
  const verified = { znodes: 4, digest: "1", aclDigest: "1", zxid: "4", servers: NEW, trees: NEW, probe: "" };
  const history = buildHistoryAfterMove(
    args,
    new Map([["verify tree", { ...verified, zxidAfterProof: "0x5" }]]),
  );
  expect(await isTargetUnused({ runtime: fake.runtime, args, history })).toBe(false);
});

test.each(["zk-old2", "zk-new2"])("a rollback is planned by snapshot while %s is down", async (name) => {
  const isRollbackPlannedLive = async () =>
    listSteps(await planRollbackWithArgs({})).some(({ kind }) => kind === "zk.replicate");
  setServerState(OLD, "stopped");
  expect(await isRollbackPlannedLive()).toBe(true);
  fake.runtime.host(name).down = "no route";
  expect(await isRollbackPlannedLive()).toBe(false);
});

test("a rollback from a target without a leader is planned by snapshot", async () => {
  setServerState(OLD, "stopped");
  setServerState(NEW, "stopped");
  const args = buildMigrationArgs({ acceptDataLoss: true });
  const { plan: planned } = await planRollback({
    runtime: fake.runtime,
    args,
    history: buildHistoryAfterMove(args),
  });
  expect(planned.route).toMatchObject({ to: "source", strategy: "snapshot" });
});

test("after a tree move, a whole-ensemble rollback is refused regardless of the accept flags", async () => {
  const accepted = { acceptDataLoss: true, acceptForeignClients: true };
  await expect(
    planRollbackWithArgs(accepted, { strategy: { kind: "tree", roots: ["/p"] } }),
  ).rejects.toMatchObject({
    code: "strategy-contradicts-move",
  });
});
