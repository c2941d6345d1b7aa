/**
 * Faults in which a ZooKeeper host loses power or becomes unreachable for the operator during a move. The move must
 * succeed, or fail in bounded time with a message that names the host and the commands to run next. Repeating the
 * command must then succeed with every znode.
 */
import type { ActiveSide } from "../../../core/engine/operation";
import { fourLetterWord, untilQuorum } from "../../lab/old-zookeeper";
import { until } from "../../lab/wait";
import { cutOffFromOperator, expectSaid, reconnectToOperator } from "../direct/faults";
import { after, FOLLOWER_STOPPED, LAST_WRITES, LEADER_STOPPED, type Place } from "../direct/places";
import type { SceneStrategy } from "../direct/scene";
import { useFaultScene } from "./scene";

/** A host, the destination of the move, and the point at which the fault is injected. Directions alternate. */
type Loss = [string, ActiveSide, Place];

/** Faults at steps that exist only in a live move. */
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
  ])("a power cut of %s during a move to the %s is recoverable", async (name, to, place) => {
    const scene = sceneOf();
    const host = scene.lab.host(name);
    const told = await scene.moveWhile(to, place, () => host.kill());
    await host.start();
    expectSaid(told, name);
    // A source server starts at boot unless a move has disabled it. Target servers are started by the move.
    if (host.spec.role === "old-zookeeper" && to === "target") {
      await until(`${name}: its server runs`, () =>
        fourLetterWord(host.spec, "srvr").then(
          () => undefined,
          (error: Error) => error.message,
        ),
      );
    }
    // The rebooted host may have been the leader, so wait for a new election.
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
  ])("a move recovers if only the operator cannot reach %s on the way to the %s", async (name, to, place) => {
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
