/**
 * A host of either ensemble loses its power, or the operator cannot reach it, while a move runs. The move succeeds, or
 * fails within a time limit with a message that names the host and says which commands you can run. Afterwards the same
 * command succeeds, with every znode.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import { fourLetterWord, untilQuorum } from "../../lab/old-zookeeper";
import { until } from "../../lab/wait";
import { cutOffFromOperator, expectSaid, reconnectToOperator } from "../direct/faults";
import { after, FOLLOWER_STOPPED, LAST_WRITES, LEADER_STOPPED, type Place } from "../direct/places";
import type { SceneStrategy } from "../direct/scene";
import { useFaultScene } from "./scene";

/** The host, where the move goes, and the place at which the fault happens. The directions take turns. */
type Loss = [string, ActiveSide, Place];

/** At steps that only a live move has. */
const LIVE_POWER_CUTS: Loss[] = [
  ["zk-new2", "target", after("replicate")],
  ["zk-old1", "source", LEADER_STOPPED],
];
const LIVE_CUT_OFFS: Loss[] = [
  ["zk-new2", "target", LAST_WRITES],
  ["zk-old2", "source", after("replicate")],
];

export function testLostHosts(strategy: SceneStrategy): void {
  const sceneOf = useFaultScene(strategy);

  test.each<Loss>([
    ["zk-new2", "target", after("zk.backUpData")],
    ["zk-old1", "source", after("zk.backUpData")],
    ["zk-new1", "target", FOLLOWER_STOPPED],
    ["zk-old3", "source", FOLLOWER_STOPPED],
    ["zk-old2", "target", after("zk.stage")],
    ["zk-new3", "source", after("zk.stage")],
    ...(strategy ? [] : LIVE_POWER_CUTS),
  ])("power cut of %s on the way to the %s", async (name, to, place) => {
    const scene = sceneOf();
    const host = scene.lab.host(name);
    const told = await scene.moveWhile(to, place, () => host.kill());
    await host.start();
    expectSaid(told, name);
    // An old server starts when its host boots, unless a move has stopped it. The move itself starts a new one.
    if (host.spec.role === "old-zookeeper" && to === "target") {
      await until(`${name}: its server runs`, () =>
        fourLetterWord(host.spec, "srvr").then(
          () => undefined,
          (error: Error) => error.message,
        ),
      );
    }
    // The host that has come back may have been the leader.
    if (to === "target" && told.failed !== "") await untilQuorum(scene.lab.oldEnsemble);
    await scene.thenAgain(to);
    // The lost server must be back in service, too.
    if (!strategy) await untilQuorum(to === "target" ? scene.newEnsemble : scene.lab.oldEnsemble);
  });

  test.each<Loss>([
    ["zk-old1", "target", after("zk.backUpData")],
    ["zk-new2", "source", FOLLOWER_STOPPED],
    ["zk-old2", "target", LEADER_STOPPED],
    ["zk-new1", "source", LAST_WRITES],
    ["zk-old3", "target", LAST_WRITES],
    ["zk-new3", "source", after("zk.backUpData")],
    ...(strategy ? [] : LIVE_CUT_OFFS),
  ])("%s is cut off from the operator alone on the way to the %s", async (name, to, place) => {
    const scene = sceneOf();
    const told = await scene.moveWhile(to, place, () => cutOffFromOperator(scene, name));
    await reconnectToOperator(scene, name);
    expectSaid(told, name);
    await scene.untilUnlocked();
    await scene.thenAgain(to);
    // The lost server must be back in service, too.
    if (!strategy) await untilQuorum(to === "target" ? scene.newEnsemble : scene.lab.oldEnsemble);
  });
}
