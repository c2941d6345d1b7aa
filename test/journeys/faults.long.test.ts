/**
 * A host of either ensemble loses its power, or the operator cannot reach it, while a move runs. The move succeeds, or
 * fails within a time limit with a message that names the host and says which commands you can run. Afterwards the same
 * command succeeds, with every znode.
 */
import type { ActiveSide } from "../../core/engine/operation";
import { fourLetterWord, untilQuorum } from "../../lab/old-zookeeper";
import { until } from "../../lab/wait";
import { cutOffFromOperator, expectSaid, reconnectToOperator } from "./direct/faults";
import { FaultScene } from "./faults/scene";

let scene: FaultScene;
beforeAll(async () => {
  scene = await FaultScene.openFor("snapshot");
});
afterAll(() => scene?.close());

test.each<[string, ActiveSide, RegExp]>([
  ["zk-new2", "target", /set version-2 aside/],
  ["zk-old1", "source", /set version-2 aside/],
  ["zk-new1", "target", /stop \(follower\)/],
  ["zk-old3", "source", /stop \(follower\)/],
  ["zk-old2", "target", /stage the newest/],
  ["zk-new3", "source", /stage the newest/],
])("power cut of %s on the way to the %s", async (name, to, line) => {
  const host = scene.lab.host(name);
  const told = await scene.moveWhile(to, line, () => host.kill());
  expectSaid(told, name);
  await host.start();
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
});

test.each<[string, ActiveSide, RegExp]>([
  ["zk-old1", "target", /set version-2 aside/],
  ["zk-new2", "source", /stop \(follower\)/],
  ["zk-old2", "target", /stop \(leader\)/],
  ["zk-new1", "source", /bring the rest of/],
  ["zk-old3", "target", /bring the rest of/],
  ["zk-new3", "source", /set version-2 aside/],
])("%s is cut off from the operator alone on the way to the %s", async (name, to, line) => {
  const told = await scene.moveWhile(to, line, () => cutOffFromOperator(scene, name));
  expectSaid(told, name);
  await reconnectToOperator(scene, name);
  await scene.untilUnlocked();
  await scene.thenAgain(to);
});
