/**
 * A Pegasus or ZooKeeper host loses power, reboots or becomes unreachable for the operator, in each phase of a move by
 * either method. The move must succeed, or fail in bounded time with a message that names the host. Once the host is
 * back, the same command must succeed and leave the cluster unchanged. After a reboot, a meta server either starts with
 * whatever config.ini contains by then, or does not start at all.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import { expectSuccessOrActionableError, runWithConcurrentFault, withCommandTimeout } from "../direct/faults";
import { afterStep, BACKUP_META_STOPPED, PRIMARY_META_STOPPED, type RunPoint } from "../direct/run-points";
import { PegasusScene, type PegasusClusterState, type PegasusMethod } from "../direct/pegasus";
import { createPegasusFaults, buildShortTimeoutArgs } from "../direct/pegasus-faults";

let pegasus: PegasusScene;
let before: PegasusClusterState;
let originals: string[];
beforeAll(async () => {
  pegasus = await PegasusScene.open();
  before = await pegasus.readStateOnceHealthy();
  originals = await pegasus.hashMetaConfigs();
});
afterAll(() => pegasus?.close());

const faults = createPegasusFaults(() => pegasus);
const buildArgs = (method: PegasusMethod, active: ActiveSide) =>
  buildShortTimeoutArgs(pegasus, method, active);

test.each<[string, keyof typeof faults, PegasusMethod, ActiveSide, RunPoint]>([
  ["pg-meta1", "reboots", "copy", "target", afterStep("pg.ensureStopped")],
  ["pg-meta2", "reboots", "copy", "source", afterStep("pg.ensureStopped")],
  ["pg-meta2", "reboots without its meta", "copy", "target", afterStep("start meta")],
  ["pg-meta1", "loses its power", "copy", "source", PRIMARY_META_STOPPED],
  ["pg-meta2", "reboots without its meta", "recover", "target", afterStep("start for recovery")],
  ["pg-meta1", "reboots", "recover", "source", afterStep("pg.awaitLeases")],
  ["zk-new1", "loses its power", "copy", "target", BACKUP_META_STOPPED],
  ["zk-old1", "loses its power", "copy", "source", BACKUP_META_STOPPED],
  ["pg-rep1", "loses its power", "copy", "target", PRIMARY_META_STOPPED],
  ["pg-meta1", "is cut off from the operator", "copy", "source", afterStep("tree.verifyCopy")],
  ["pg-meta2", "loses its power", "recover", "target", afterStep("start for recovery")],
  ["pg-meta1", "loses its power", "recover", "source", afterStep("pg.recover")],
  ["zk-new2", "loses its power", "recover", "target", afterStep("pg.awaitLeases")],
  ["pg-meta2", "is cut off from the operator", "recover", "source", afterStep("pg.awaitLeases")],
  ["pg-rep2", "loses its power", "recover", "target", afterStep("pg.awaitLeases")],
  ["zk-old2", "loses its power", "recover", "source", afterStep("pg.awaitLeases")],
])("%s %s, %s on the way to the %s", async (name, fault, method, active, point) => {
  const args = buildArgs(method, active);

  const result = await runWithConcurrentFault(
    (onStep) => pegasus.scene.up(args, onStep),
    point,
    () => faults[fault].begin(name),
  );
  await faults[fault].end(name);
  expectSuccessOrActionableError(result, name);
  expect(await withCommandTimeout(pegasus.scene.up(args))).toMatchObject({ failed: "" });

  // Updates the expected process ids, because a replica server that lost power has been restarted.
  if (name.startsWith("pg-rep"))
    before = { ...before, replicaServers: (await pegasus.readStateOnceHealthy()).replicaServers };
  await pegasus.expectHealthyOnEnsemble(active === "target" ? "new" : "old", before);
  if (active === "source") expect(await pegasus.hashMetaConfigs()).toEqual(originals);
});

test.each<[PegasusMethod, ActiveSide, string]>([
  ["copy", "target", "zk-old1"],
  ["copy", "source", "zk-old1 zk-new2"],
  ["recover", "target", "zk-old1"],
  ["recover", "source", "zk-old1 zk-new1"],
])(
  "a quorum of each ensemble is enough for %s to the %s, with %s down throughout",
  async (method, active, names) => {
    const { begin, end } = faults["loses its power"];
    const dead = names.split(" ");
    await Promise.all(dead.map(begin));

    try {
      expect(await withCommandTimeout(pegasus.scene.up(buildArgs(method, active)))).toMatchObject({
        failed: "",
      });
      await pegasus.expectHealthyOnEnsemble(active === "target" ? "new" : "old", before);
    } finally {
      for (const name of dead) await end(name);
    }
    if (active === "source") expect(await pegasus.hashMetaConfigs()).toEqual(originals);
  },
);
