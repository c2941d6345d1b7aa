/**
 * A Pegasus or ZooKeeper host loses power, reboots or becomes unreachable for the operator, in each phase of a move by
 * either method. The move must succeed, or fail in bounded time with a message that names the host. Once the host is
 * back, the same command must succeed and leave the cluster unchanged. After a reboot, a meta server either starts with
 * whatever config.ini contains by then, or does not start at all.
 */
import type { ActiveSide } from "../../core/engine/operation";
import { expectSaid, happening, within } from "./direct/faults";
import { after, BACKUP_META_STOPPED, PRIMARY_META_STOPPED, type Place } from "./direct/places";
import { PegasusScene, type ClusterLook, type Method } from "./direct/pegasus";
import { faultsOf, impatient } from "./direct/pegasus-faults";

let pegasus: PegasusScene;
let before: ClusterLook;
let originals: string[];
beforeAll(async () => {
  pegasus = await PegasusScene.open();
  before = await pegasus.observe();
  originals = await pegasus.configs();
});
afterAll(() => pegasus?.close());

const cut = faultsOf(() => pegasus);
const by = (method: Method, active: ActiveSide) => impatient(pegasus, method, active);

test.each<[string, keyof typeof cut, Method, ActiveSide, Place]>([
  ["pg-meta1", "reboots", "copy", "target", after("pg.ensureStopped")],
  ["pg-meta2", "reboots", "copy", "source", after("pg.ensureStopped")],
  ["pg-meta2", "reboots without its meta", "copy", "target", after("start meta")],
  ["pg-meta1", "loses its power", "copy", "source", PRIMARY_META_STOPPED],
  ["pg-meta2", "reboots without its meta", "recover", "target", after("start for recovery")],
  ["pg-meta1", "reboots", "recover", "source", after("pg.awaitLeases")],
  ["zk-new1", "loses its power", "copy", "target", BACKUP_META_STOPPED],
  ["zk-old1", "loses its power", "copy", "source", BACKUP_META_STOPPED],
  ["pg-rep1", "loses its power", "copy", "target", PRIMARY_META_STOPPED],
  ["pg-meta1", "is cut off from the operator", "copy", "source", after("tree.verifyCopy")],
  ["pg-meta2", "loses its power", "recover", "target", after("start for recovery")],
  ["pg-meta1", "loses its power", "recover", "source", after("pg.recover")],
  ["zk-new2", "loses its power", "recover", "target", after("pg.awaitLeases")],
  ["pg-meta2", "is cut off from the operator", "recover", "source", after("pg.awaitLeases")],
  ["pg-rep2", "loses its power", "recover", "target", after("pg.awaitLeases")],
  ["zk-old2", "loses its power", "recover", "source", after("pg.awaitLeases")],
])("%s %s, %s on the way to the %s", async (name, fault, method, active, place) => {
  const args = by(method, active);

  const told = await happening(
    (onStep) => pegasus.scene.up(args, onStep),
    place,
    () => cut[fault].begin(name),
  );
  await cut[fault].end(name);
  expectSaid(told, name);
  expect(await within(pegasus.scene.up(args))).toMatchObject({ failed: "" });

  // A replica server that was switched off runs as another process now.
  if (name.startsWith("pg-rep"))
    before = { ...before, replicaServers: (await pegasus.observe()).replicaServers };
  await pegasus.expectOn(active === "target" ? "new" : "old", before);
  if (active === "source") expect(await pegasus.configs()).toEqual(originals);
});

test.each<[Method, ActiveSide, string]>([
  ["copy", "target", "zk-old1"],
  ["copy", "source", "zk-old1 zk-new2"],
  ["recover", "target", "zk-old1"],
  ["recover", "source", "zk-old1 zk-new1"],
])(
  "a quorum of each ensemble is enough for %s to the %s, with %s down throughout",
  async (method, active, names) => {
    const { begin, end } = cut["loses its power"];
    const dead = names.split(" ");
    await Promise.all(dead.map(begin));

    try {
      expect(await within(pegasus.scene.up(by(method, active)))).toMatchObject({ failed: "" });
      await pegasus.expectOn(active === "target" ? "new" : "old", before);
    } finally {
      for (const name of dead) await end(name);
    }
    if (active === "source") expect(await pegasus.configs()).toEqual(originals);
  },
);
