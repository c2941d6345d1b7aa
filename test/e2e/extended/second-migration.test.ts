/** Tests that what a destroyed migration left on the target does not block the next, for each order of strategies. */
import type { MigrationArgs } from "../../../core/migration/state/args";
import { removeEnsemble } from "../../../core/operations/ensemble/ensure";
import { previewMigration } from "../../../core/operations/migration/preview";
import { PegasusCluster } from "../direct/pegasus";
import { Scene } from "../direct/scene";
import { withZooKeeperSession } from "../direct/tree";

const caller = { log: () => undefined };
let scene: Scene;
let cluster: PegasusCluster;

beforeAll(async () => {
  scene = await Scene.openWithoutTarget({ scenario: "pegasus-single", metrics: false, znodes: 20 });
  cluster = new PegasusCluster(scene.lab);
  await withZooKeeperSession(scene.lab.inventory.old, (client) => client.create("/other-application", ""));
});
afterAll(() => scene.close());

function buildArgs(strategy: "auto" | "tree"): MigrationArgs {
  return scene.buildArgs((args) => {
    args.consumers = args["lab consumers"] as typeof args.consumers;
    if (strategy === "auto") args["strategy"] = strategy;
  });
}

/**
 * Does what `pulumi preview` and `pulumi up` do.
 * @returns the children of the target's root znode
 */
async function migrateAndListRootZnodes(args: MigrationArgs): Promise<string[]> {
  expect(await previewMigration(args, caller)).not.toHaveProperty("problems");
  await scene.installTarget(args.target);
  expect((await scene.up(args)).failed).toBe("");
  await cluster.readStateOnceHealthy();
  expect(new Set(await cluster.readLoadedHostsLists())).toEqual(new Set([cluster.getConnectString("new")]));
  return withZooKeeperSession(scene.lab.inventory.new, (client) => client.children("/"));
}

async function rollBackAndUninstall(args: MigrationArgs): Promise<void> {
  expect((await scene.destroy(args)).failed).toBe("");
  await removeEnsemble(args.target, caller);
}

test("a subtree migration after a full migration starts the target without the outdated copy", async () => {
  expect(await migrateAndListRootZnodes(buildArgs("auto"))).toContain("other-application");
  await rollBackAndUninstall(buildArgs("auto"));
  expect((await migrateAndListRootZnodes(buildArgs("tree"))).sort()).toEqual(["pegasus", "zookeeper"]);
});

test("a subtree migration succeeds after another subtree migration", async () => {
  await rollBackAndUninstall(buildArgs("tree"));
  await migrateAndListRootZnodes(buildArgs("tree"));
});

test("a full migration succeeds after a subtree migration, unless another client has written to the target", async () => {
  await rollBackAndUninstall(buildArgs("tree"));
  await scene.installTarget(buildArgs("auto").target);
  await withZooKeeperSession(scene.lab.inventory.new, (client) => client.create("/pegasus/theirs", ""));
  expect((await scene.up(buildArgs("auto"))).failed).toContain(
    "did not put there: /pegasus/theirs. This strategy",
  );
  await withZooKeeperSession(scene.lab.inventory.new, (client) => client.remove("/pegasus/theirs"));
  expect(await migrateAndListRootZnodes(buildArgs("auto"))).toContain("other-application");
});
