/** A host dies and never comes back. The message names the way that is open. That way works and keeps every znode. */
import { modeOf, untilQuorum } from "../../lab/old-zookeeper";
import { until } from "../../lab/wait";
import { diesAt, within } from "../direct/faults";
import { after, FOLLOWER_STOPPED, LAST_WRITES, LEADER_STOPPED, type Place } from "../direct/places";
import { OLD_SERVER } from "../direct/scene";
import { type FaultScene, type Faults } from "./scene";

export const DEAD_ON_THE_WAY_FORWARD: Faults = {
  async "an old server dies for good after the fence: the move is undone without it, and nothing is left to settle"(
    scene,
  ) {
    const leader = await scene.oldLeader();
    const follower = leader === "zk-old1" ? "zk-old2" : "zk-old1";
    // The move must fail. A snapshot needs every new server to start. A live move needs the old leader's log.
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
    // The host also tries to start its server when it boots, but that may have been too early.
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
  async "the leader dies for good before the fence: the rollback is planned without it"(scene) {
    const name = await scene.newLeader();
    const told = await scene.moveWaitingFor("source", after("zk.stage"), () => scene.lab.host(name).kill());
    expect(told.failed).toContain(name);
    expect(told.failed).toContain("the target still serves");
    await scene.thenAgain("source");
  },

  async "a follower dies for good in the fence: the target serves again without it, and then the rollback works"(
    scene,
  ) {
    const [follower] = await scene.newFollowers();
    await diesInTheFence(scene, follower, scene.places.beforeFence);
  },

  async "the leader dies for good in the fence: the target serves again without it, and then the rollback works"(
    scene,
  ) {
    await diesInTheFence(scene, await scene.newLeader(), FOLLOWER_STOPPED);
  },

  async "two of three die for good in the fence: the rollback is planned from what is left, for anyone who accepts that"(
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

  async "the server that everything was brought from dies for good: the source goes on with what it has, and does not start over"(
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

  async "all of the target dies once everything was brought: that stays, and anyone who accepts that the target is lost goes on with it"(
    scene,
  ) {
    await bringEverything(scene);
    await scene.cutPower(scene.newEnsemble.map(({ name }) => name));
    const again = await within(scene.back());
    expect(again.failed).toContain("nothing is lost");
    const away = await within(scene.forward());
    expect(away.failed).toContain("version-2 keeps what was brought there");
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

/** Rolls back until the source has all data. Then the operator's process dies. */
async function bringEverything(scene: FaultScene): Promise<void> {
  const dies = diesAt(scene.places.afterLastWrites);
  expect((await within(scene.back(scene.args(), dies))).failed).toContain("dies here");
}
