/**
 * Below the roots on a shared target, only what is provably the migration's is replaced or deleted: the real plans and engine,
 * from a real 3.4.14 to a real 3.7.1. The journal is in memory, there are no consumers, and dumps are not kept.
 */
import { execute } from "../../core/engine/execute";
import { Journal } from "../../core/engine/journal";
import type { ActiveSide } from "../../core/engine/operation";
import { buildStages, type Plan } from "../../core/engine/step";
import type { DataMove } from "../../core/migration/plan/data-move";
import { planPartialMove } from "../../core/migration/plan/partial";
import {
  checkClaimedRoots,
  checkRootsBeforeRepointing,
} from "../../core/migration/preflight/data/claimed-roots";
import { planFinalHandBack } from "../../core/migration/prepare/hand-back";
import { planRepoint } from "../../core/migration/prepare/repoint";
import { recordFailedWrites } from "../../core/migration/session/failed-writes";
import { handlers } from "../../core/migration/session/handlers";
import type { Session } from "../../core/migration/session/session";
import type { RepointArgs } from "../../core/migration/inputs/args";
import type { MigrationContext } from "../../core/migration/state/context";
import { readHistory } from "../../core/migration/state/history";
import { reviewRepoint } from "../../core/operations/repoint/review-repoint";
import type { ZooKeeperClient } from "../../core/zookeeper/protocol/client";
import { connectZooKeeper } from "../../core/zookeeper/protocol/client/connect";
import { openNamespace } from "../../core/zookeeper/steps/tree/tree-clients";
import { checkRootsEmpty, claimRootsStep, observeRootClaim } from "../../core/zookeeper/steps/custody/roots";
import { copyBulkStep } from "../../core/zookeeper/steps/tree/copy-bulk";
import { saveDump } from "../../core/zookeeper/steps/tree/save-dump";
import { removeTree } from "../../core/zookeeper/tree/remove";
import { fixedClock, MemoryStore } from "../unit/engine/fake-execution";
import { parseMigration } from "../unit/inputs";
import { fakeEnsemble, FakeRuntime } from "../unit/runtime";
import { buildEnsembleInput, EXISTING_ENSEMBLE } from "../unit/zookeeper/samples";
import { createLoopbackDialler, startZooKeeper, type ZooKeeper } from "./zookeeper";

jest.mock("../../core/zookeeper/steps/tree/save-dump", () => ({
  hasSavedDump: async () => false,
  saveDump: jest.fn(async () => ({ path: "nowhere", bytes: 0, sha256: "" })),
}));

jest.mock("../../core/migration/session/open", () => ({
  withMigrationRuntime: (_: unknown, use: (opened: FakeRuntime) => unknown) => use(runtime),
}));
jest.mock("../../core/migration/session/read-journal", () => ({
  readMigrationHistory: async () => readContext().history,
}));
jest.mock("../../core/migration/prepare/repoint", () => ({ planRepoint: jest.fn() }));

const OWNERS_ACL = [
  { perms: 31, scheme: "world", id: "anyone" },
  { perms: 1, scheme: "ip", id: "192.0.2.1" },
];
/** Everybody may use the root, but only its owner may administer it. */
const PROTECTING_ACL = [
  { perms: 15, scheme: "world", id: "anyone" },
  { perms: 31, scheme: "digest", id: "owner:Vj++wdU3sMAbt+g9TyKj1BT+usI=" },
];
const WRITTEN = [{ code: "target-root-written" }];
const progress = { log: () => undefined };

let servers: Record<ActiveSide, ZooKeeper>;
let source: ZooKeeperClient;
let target: ZooKeeperClient;
let runtime: FakeRuntime;
let store: MemoryStore;
/** The root znode of the current test. */
let root: string;
let testCount = 0;

beforeAll(async () => {
  const [old, next] = await Promise.all([startZooKeeper("3.4.14"), startZooKeeper("3.7.1")]);
  servers = { source: old, target: next };
  source = await connectZooKeeper({ host: createLoopbackDialler(), port: old.port });
  target = await connectZooKeeper({ host: createLoopbackDialler(), port: next.port });
});
afterAll(async () => {
  await Promise.all([source.close(), target.close()]);
  await Promise.all([servers.source.stop(), servers.target.stop()]);
});
beforeEach(async () => {
  root = await source.create(`/app${++testCount}`, Buffer.from("the root's data"));
  await source.create(`${root}/table`, Buffer.from("first"));
  store = new MemoryStore();
  runtime = new FakeRuntime(["source", "target"]);
  runtime.withArguments({
    ensemble: (side) => fakeEnsemble(side, [side], { clientPort: servers[side].port }),
    options: { ...runtime.options, strategy: { kind: "tree", roots: [root] }, makeZnodesPersistent: true },
  });
  for (const host of runtime.hosts.values()) host.dial = (port) => createLoopbackDialler().dial(port);
});

const openTarget = () => openNamespace(runtime, runtime.ensemble("target"));
const changeSource = () => source.setData(`${root}/table`, Buffer.from("second"));
const writeAsOtherApplication = () => target.create(`${root}/theirs`, Buffer.from("theirs"));

/** Gives all permissions only to a login, which the migration then uses. */
async function protectSourceRoot(): Promise<void> {
  Object.assign(runtime, { secret: () => "app:secret" });
  for (const client of [source, target]) await client.addAuth("digest", Buffer.from("app:secret"));
  await source.setACL(root, [{ perms: 31, scheme: "auth", id: "" }]);
}

function readContext(): MigrationContext {
  const { strategy } = runtime.options;
  const args = parseMigration({ source: EXISTING_ENSEMBLE, target: buildEnsembleInput(), strategy });
  return { runtime, args, history: readHistory(store.runs) };
}

/** @param killedAt the id of the step before which the process dies */
async function runPlan(plan: Plan, killedAt?: string): Promise<void> {
  const run = `run-${store.runs.length + 1}`;
  const journal = await Journal.begin(store, { run, number: 0, owner: "ana", plan }, fixedClock);
  const kill = new Error("killed");
  const mortalHandlers = Object.entries(handlers).map(([kind, handler]) => {
    const observe: typeof handler.observe = (context) =>
      context.step.id === killedAt ? Promise.reject(kill) : handler.observe(context);
    return [kind, { ...handler, observe }] as const;
  });
  const execution = execute({
    plan,
    journal,
    handlers: Object.fromEntries(mortalHandlers),
    runtime,
    progress,
  });
  if (killedAt === undefined) await execution;
  else await expect(execution).rejects.toThrow("killed");
}

function planMove(to: ActiveSide, strategy: "tree" | "none"): Plan {
  return planPartialMove({
    route: { to, strategy, roots: strategy === "tree" ? [root] : undefined },
    from: runtime.ensemble(to === "target" ? "source" : "target"),
    to: runtime.ensemble(to),
    excluded: [],
    rebuilt: [root],
    consumerFence: { check: [], stop: [] },
  } as unknown as DataMove);
}

async function migrate(strategy: "tree" | "none", killedAt?: string): Promise<void> {
  const claim = claimRootsStep(runtime.ensemble("target"), await observeRootClaim(openTarget(), [root]));
  const plan = planMove("target", strategy);
  await runPlan({ ...plan, stages: [...buildStages("prepare", [claim]), ...plan.stages] }, killedAt);
}

async function handBack(): Promise<void> {
  await runPlan((await planFinalHandBack(readContext()))!);
}

/** Each history ends with the migration's last write on the target. */
const HISTORIES: Record<string, () => Promise<unknown>> = {
  "a move that was killed in its copy": () => migrate("tree", "record zxid after bulk"),
  async "a move that was killed after its copy"() {
    await migrate("tree", "verify copy");
    await changeSource();
  },
  async "a move that has failed in its copy"() {
    await migrate("tree", "record zxid after bulk");
    const session = { runtime, progress, readHistory: async () => readContext().history, run: runPlan };
    await recordFailedWrites(session as unknown as Session);
    await changeSource();
  },
  async "a rollback by tree"() {
    await migrate("tree");
    await target.create(`${root}/new-table`, Buffer.from("first"));
    await runPlan(planMove("source", "tree"));
    await source.delete(`${root}/new-table`);
  },
  async "a rollback that copies nothing"() {
    await migrate("none");
    await target.create(root, null);
    await target.create(`${root}/rebuilt`, null);
    await runPlan(planMove("source", "none"));
  },
};

describe.each(Object.entries(HISTORIES))("after %s", (_, arrange) => {
  beforeEach(arrange);

  test("the migration's own znodes may be replaced, and are deleted by the hand-back", async () => {
    expect(await checkClaimedRoots(readContext())).toEqual([]);
    await handBack();
    expect(await target.exists(root)).toBeUndefined();
  });

  test("another's znode is refused and kept, however soon it was written", async () => {
    await writeAsOtherApplication();
    expect(await checkClaimedRoots(readContext())).toMatchObject(WRITTEN);
    await handBack();
    expect(await target.exists(`${root}/theirs`)).toBeDefined();
  });
});

test("another's data at a path that the source has too is refused, until the owner deletes the subtree", async () => {
  await migrate("tree", "record zxid after bulk");
  await target.setData(`${root}/table`, Buffer.from("theirs"));
  expect(await checkClaimedRoots(readContext())).toMatchObject(WRITTEN);
  await removeTree(openTarget(), [root]);
  expect(await checkClaimedRoots(readContext())).toEqual([]);
});

test("a recorded zxid does not cover a root that was recreated, as after a reset of the target", async () => {
  await migrate("tree", "verify copy");
  await changeSource();
  const context = readContext();
  const { found } = context.history.runs[0]!;
  const { bound } = found.get("record zxid after bulk") as { bound: { stamps: { ctime: number }[] } };
  bound.stamps[0]!.ctime--;
  expect(await checkClaimedRoots(context)).toMatchObject(WRITTEN);
});

test("a repointing that would replace znodes is refused, also in its preview, if another has written since a move that copies nothing", async () => {
  await migrate("none");
  const rebuilding = copyBulkStep({
    from: runtime.ensemble("source"),
    to: runtime.ensemble("target"),
    roots: [root],
    excluded: [],
  });
  const operation = { kind: "repoint", consumer: "app", to: "target" } as const;
  const plan: Plan = { title: "repoint", operation, stages: buildStages("repoint", [rebuilding]) };
  await target.create(root, null);
  expect(await checkRootsBeforeRepointing(readContext(), plan)).toEqual([]);
  await writeAsOtherApplication();
  expect(await checkRootsBeforeRepointing(readContext(), plan)).toMatchObject(WRITTEN);
  expect(await checkRootsBeforeRepointing(readContext(), { ...plan, stages: [] })).toEqual([]);

  jest.mocked(planRepoint).mockResolvedValue({ plan } as Awaited<ReturnType<typeof planRepoint>>);
  const args = { consumer: { name: "app" }, migration: { ...readContext().args, active: "target" } };
  await expect(reviewRepoint(args as RepointArgs)).rejects.toThrow("[target-root-written]");
});

test("an owner's open root gets the source's protection, and is handed back empty with its original ACL", async () => {
  await target.create(root, null, { acl: OWNERS_ACL });
  await protectSourceRoot();
  await migrate("tree");
  expect((await target.getACL(root)).acl).toEqual((await source.getACL(root)).acl);
  await runPlan(planMove("source", "tree"));
  await handBack();
  expect(await target.getACL(root)).toMatchObject({
    acl: OWNERS_ACL,
    stat: { dataLength: 0, numChildren: 0 },
  });
  expect(JSON.stringify(store.entries)).not.toContain("192.0.2.1");
});

test("an owner's protected root keeps its ACL throughout, even a hidden one, and the source does not get it", async () => {
  await target.create(root, null, { acl: PROTECTING_ACL });
  expect(await checkRootsEmpty(openTarget(), [root])).toEqual([]);
  await migrate("tree");
  expect(await target.getChildren(root)).toMatchObject({ children: ["table"] });
  await runPlan(planMove("source", "tree"));
  await handBack();
  expect(await target.exists(root)).toMatchObject({ aversion: 0, dataLength: 0, numChildren: 0 });
  expect(await source.exists(root)).toMatchObject({ aversion: 0 });
});

test("an ACL that the owner sets during the migration survives the rollback and the hand-back", async () => {
  await target.create(root, null);
  await migrate("tree");
  await target.setACL(root, PROTECTING_ACL);
  await runPlan(planMove("source", "tree"));
  await handBack();
  expect(await target.exists(root)).toMatchObject({ aversion: 1, numChildren: 0 });
  expect(await source.exists(root)).toMatchObject({ aversion: 0 });
});

test.each(["the owner", "the migration"])(
  "data that another sets during the hand-back is kept on a root that %s has created",
  async (creator) => {
    if (creator === "the owner") await target.create(root, null);
    await migrate("tree");
    await runPlan(planMove("source", "tree"));
    jest.mocked(saveDump).mockImplementationOnce(async () => {
      await target.setData(root, Buffer.from("theirs"));
      return { path: "nowhere", bytes: 0, sha256: "" };
    });
    await handBack();
    expect(await target.exists(root)).toMatchObject({ dataLength: "theirs".length, numChildren: 0 });
  },
);
