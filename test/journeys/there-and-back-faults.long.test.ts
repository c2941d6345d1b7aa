/**
 * A fault on the way forward and a fault on the way back take turns. So hardly any move is made only to get to the next
 * test, and each way has to cope with what the fault before has left. The tests themselves are in faults/.
 */
import { untilQuorum } from "../../lab/old-zookeeper";
import { BROKEN_TARGET } from "./faults/broken-target";
import { DEAD_ON_THE_WAY_BACK, DEAD_ON_THE_WAY_FORWARD } from "./faults/dead-host";
import { ON_THE_WAY_FORWARD } from "./faults/forward";
import { FaultScene } from "./faults/scene";

let scene: FaultScene;
beforeAll(async () => {
  scene = await FaultScene.openFor("snapshot");
});
afterAll(() => scene?.close());
afterEach(() => Promise.all(scene.newEnsemble.map(({ name }) => scene.lab.host(name).start())));

const forward = Object.entries({ ...DEAD_ON_THE_WAY_FORWARD, ...ON_THE_WAY_FORWARD });
const back = Object.entries({ ...BROKEN_TARGET, ...DEAD_ON_THE_WAY_BACK });

for (let round = 0; round < Math.max(forward.length, back.length); round++) {
  for (const [name, fault] of forward.slice(round, round + 1)) {
    test(`forward: ${name}`, async () => {
      await scene.beOn("source");
      await untilQuorum(scene.lab.oldEnsemble);
      await fault(scene);
    });
  }
  for (const [name, fault] of back.slice(round, round + 1)) {
    test(`back: ${name}`, async () => {
      await scene.beOn("target");
      await scene.writeOnTarget(`/since-${round}`);
      await fault(scene);
    });
  }
}
