/** What a rollback or an undo refuses, and what it leaves behind, on fake hosts. */
import { CLICKHOUSE, dataFolder, fake, migration, moved, NEW, OLD, onShell, runs } from "./fake-migration";
import { describeUndo } from "../../../core/engine/plan-text";
import { stepsOf, type Plan } from "../../../core/engine/step";
import { isUnused } from "../../../core/migration/state/unused";
import { argumentsOf } from "../../../core/migration/state/args";
import { planMoveOffline } from "../../../core/migration/plan/offline";
import { planRollback } from "../../../core/migration/plan/rollback";
import { handlers } from "../../../core/migration/session/handlers";
import { isDisabled, disableServer } from "../../../core/zookeeper/server/disable";
import { contextOf } from "../runtime";
import { existing } from "../zookeeper/samples";

const SHARED = { strategy: "snapshot", fence: "consumersOnly" };

/** @param then the arguments at the time of the migration */
async function plan(now: object, then = now): Promise<Plan> {
  runs(NEW, "serving");
  return (
    await planRollback({ runtime: fake.runtime, args: migration(now), history: moved(migration(then)) })
  ).plan;
}

const undone = (of: Plan, begunSteps = stepsOf(of)) => describeUndo({ plan: of, begunSteps }).join("\n");

test.each(["serving", "stopped"] as const)(
  "a %s source that has taken writes is not replaced",
  async (how) => {
    runs(OLD, how);
    await plan(SHARED);
    fake.writtenSince = ["create /others"];
    await expect(plan(SHARED)).rejects.toThrow("create /others in the source's logs since the fence");
    await plan({ ...SHARED, acceptDataLoss: true });
  },
);

test("accepting other clients of the target does not stop a source that others share", async () => {
  runs(OLD, "serving", { client: true });
  await expect(plan(SHARED)).rejects.toThrow("10.0.0.99");
  await expect(plan({ ...SHARED, acceptForeignClients: true })).rejects.toThrow("10.0.0.99");
  await plan({ ...SHARED, acceptForeignClients: true, acceptDataLoss: true });
});

test("a rollback that fails early restarts the source only if the journal shows it as shared", async () => {
  const early = (of: Plan) => undone(of, stepsOf({ stages: of.stages.slice(0, 3) }));
  expect(early(planMoveOffline(migration(SHARED), "source"))).toMatch(/zk-old1.* start/);
  expect(early(await plan({ strategy: "snapshot" }, SHARED))).toMatch(/zk-old1.* start/);
  expect(early(await plan(SHARED, { strategy: "snapshot" }))).not.toMatch(/zk-old1.* start/);
});

test("after a rollback or standby is undone, the old servers still cannot start", async () => {
  const dataDir = dataFolder();
  const args = migration({ source: { ...existing, dataDir, clientPort: 1 } });
  fake.runtime.having(argumentsOf(args));
  const steps = stepsOf(planMoveOffline(args, "source")).filter(({ host }) => host === "zk-old1");
  const server = { dataDir, dataLogDir: dataDir, alone: false };
  const start = onShell(
    steps.find(({ kind }) => kind === "zk.start")!,
    "follower",
  );
  await disableServer(start.host, server);
  await start.handler.apply(start.context);
  expect(await isDisabled(start.host, server)).toBe(false);
  const toUndo = steps.filter(({ undo, kind }) => undo && kind !== "zk.closePort");
  for (const step of toUndo.reverse()) await handlers[step.kind]!.undo?.(contextOf(step, fake.runtime));
  expect(await isDisabled(start.host, server)).toBe(true);
});

test.each(["live", "snapshot"])(
  "undoing a move by %s stops the target before it starts the source",
  (strategy) => {
    expect(undone(planMoveOffline(migration({ strategy }), "target"))).toMatch(
      /^01 zk-new1 +stop zk-new1, zk-new2, zk-new3;/,
    );
  },
);

test("a target that does not answer does not count as unused", async () => {
  const args = migration({ strategy: "snapshot", consumers: [CLICKHOUSE], acceptForeignClients: true });
  const verified = { znodes: 4, digest: "1", aclDigest: "1", zxid: "4", servers: NEW, trees: NEW, probe: "" };
  const history = moved(args, new Map([["verify tree", { ...verified, zxidAfterProof: "0x5" }]]));
  expect(await isUnused({ runtime: fake.runtime, args, history })).toBe(false);
});

test.each(["zk-old2", "zk-new2"])("a rollback is planned by snapshot while %s is down", async (name) => {
  const follows = async () => stepsOf(await plan({})).some(({ kind }) => kind === "zk.replicate");
  runs(OLD, "stopped");
  expect(await follows()).toBe(true);
  fake.runtime.host(name).down = "no route";
  expect(await follows()).toBe(false);
});

test("a rollback from a target without a leader is planned by snapshot", async () => {
  runs(OLD, "stopped");
  runs(NEW, "stopped");
  const args = migration({ acceptDataLoss: true });
  const { plan: planned } = await planRollback({ runtime: fake.runtime, args, history: moved(args) });
  expect(planned.route).toMatchObject({ to: "source", strategy: "snapshot" });
});

test("after a tree move, a whole-ensemble rollback is refused regardless of the accept flags", async () => {
  const accepted = { acceptDataLoss: true, acceptForeignClients: true };
  await expect(plan(accepted, { strategy: { kind: "tree", roots: ["/p"] } })).rejects.toMatchObject({
    code: "strategy-contradicts-move",
  });
});
