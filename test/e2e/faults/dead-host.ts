/**
 * Faults in which a host dies permanently. The error must say how to proceed, and that advice must keep every znode.
 */
import { modeOf, untilQuorum } from "../../lab/old-zookeeper";
import { until } from "../../lab/wait";
import { diesAt, within } from "../direct/faults";
import { after, FOLLOWER_STOPPED, LAST_WRITES, LEADER_STOPPED, type Place } from "../direct/places";
import { OLD_SERVER } from "../direct/scene";
import { type FaultScene, type Faults } from "./scene";

export const DEAD_ON_THE_WAY_FORWARD: Faults = {
  async "if a source server dies after the fence, the move is undone without it and needs no further clean-up"(
    scene,
  ) {
    const leader = await scene.oldLeader();
    const follower = leader === "zk-old1" ? "zk-old2" : "zk-old1";
    // Kills a host that the move cannot do without: a move by snapshot needs every target server to start, and a live
    // move needs the source leader's log.
    const { name, needed, place } = scene.strategy
      ? { name: follower, needed: "zk-new3", place: LAST_WRITES }
      : { name: leader, needed: leader, place: LEADER_STOPPED };
    const told = await scene.moveWaitingFor("target", place, () =>
      scene.cutPower([...new Set([name, needed])]),
    );
    expect(told.failed).toContain(needed);
    expect(told.failed).toContain("the source serves again");
    expect(told.said).toContain(`${name}  could not start; continuing without it`);
    await scene.thenAgain("source");
    await scene.lab.host(name).start();
    // The host also starts its server at boot, but that attempt may have come before the server was re-enabled.
    await scene.startAllTheSame(name, "true");
    await until(`${name}: its server runs`, async () => {
      const mode = await modeOf(scene.lab.host(name).spec);
      if (/^(leader|follower)$/.test(mode)) return undefined;
      await scene.on(name, `${OLD_SERVER} start || true`);
      return mode;
    });
    await untilQuorum(scene.lab.oldEnsemble);
  },
};

export const DEAD_ON_THE_WAY_BACK: Faults = {
  async "if the leader dies before the fence, the rollback is planned again without it"(scene) {
    const name = await scene.newLeader();
    const told = await scene.moveWaitingFor("source", after("zk.stage"), () => scene.lab.host(name).kill());
    expect(told.failed).toContain(name);
    expect(told.failed).toContain("the target still serves");
    await scene.thenAgain("source");
  },

  async "if a follower dies during the fence, the target serves again without it and the next rollback succeeds"(
    scene,
  ) {
    const [follower] = await scene.newFollowers();
    await diesInTheFence(scene, follower, scene.places.beforeFence);
  },

  async "if the leader dies during the fence, the target serves again without it and the next rollback succeeds"(
    scene,
  ) {
    await diesInTheFence(scene, await scene.newLeader(), FOLLOWER_STOPPED);
  },

  async "if two of three servers die during the fence, the rollback uses the third once data loss is accepted"(
    scene,
  ) {
    const dead = await scene.newFollowers();
    const told = await scene.moveWaitingFor("source", scene.places.beforeFence, () => scene.cutPower(dead));
    expect(told.failed).toContain("nothing is lost");
    expect((await within(scene.forward())).failed).toContain(
      "Bring the host back and run the same command again",
    );
    expect((await within(scene.back())).failed).toContain("acceptDataLoss: true");
    expect(await within(scene.backAcceptingLoss())).toMatchObject({ failed: "" });
    await scene.expectWhole("source");
  },

  async "if the donor dies after the copy, the rollback continues with the copied data instead of starting over"(
    scene,
  ) {
    const leader = await scene.newLeader();
    await bringEverything(scene);
    await scene.lab.host(leader).kill();
    await scene.on("zk-old2", `${OLD_SERVER} stop`);
    const refused = await within(scene.back());
    expect(refused.failed).toContain('zk-old2: "start" is no longer in effect');
    expect(refused.failed).toContain(`would have to start over, but cannot reach ${leader}`);
    await scene.on("zk-old2", `${OLD_SERVER} start`);
    await untilQuorum(scene.lab.oldEnsemble);
    const told = await within(scene.back());
    expect(told).toMatchObject({ failed: "" });
    expect(told.said).not.toContain("restore version-2");
    await scene.expectWhole("source");
  },

  async "if the whole target dies after the copy, the copy is kept and the rollback finishes once data loss is accepted"(
    scene,
  ) {
    await bringEverything(scene);
    await scene.cutPower(scene.newEnsemble.map(({ name }) => name));
    const again = await within(scene.back());
    expect(again.failed).toContain("nothing is lost");
    const away = await within(scene.forward());
    expect(away.failed).toContain("version-2 keeps the copied data");
    expect((await within(scene.back())).failed).toContain("acceptDataLoss: true");
    expect(await within(scene.backAcceptingLoss())).toMatchObject({ failed: "" });
    await scene.expectWhole("source");
  },
};

async function diesInTheFence(scene: FaultScene, name: string, place: Place): Promise<void> {
  const told = await scene.moveWaitingFor("source", place, () => scene.lab.host(name).kill());
  expect(told.failed).toContain(name);
  expect(told.failed).toContain("active: target makes the target serve again, even if a host is gone");
  await scene.thenAgain("target");
  await scene.thenAgain("source");
}

/** Runs a rollback until all data is on the source, and then simulates a crash of the operator's process. */
async function bringEverything(scene: FaultScene): Promise<void> {
  const dies = diesAt(scene.places.afterLastWrites);
  expect((await within(scene.back(scene.args(), dies))).failed).toContain("dies here");
}
