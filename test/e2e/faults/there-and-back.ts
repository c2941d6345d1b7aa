/**
 * Alternates between a fault in a migration and a fault in a rollback. Few moves are then needed only to set up a test,
 * and each direction has to cope with what the previous fault left behind.
 */
import { untilQuorum } from "../../lab/old-zookeeper";
import type { SceneStrategy } from "../direct/scene";
import { BROKEN_TARGET } from "./broken-target";
import { DEAD_ON_THE_WAY_BACK, DEAD_ON_THE_WAY_FORWARD } from "./dead-host";
import { ON_THE_WAY_FORWARD } from "./forward";
import { useFaultScene } from "./scene";

const forward = Object.entries({ ...DEAD_ON_THE_WAY_FORWARD, ...ON_THE_WAY_FORWARD });
const back = Object.entries({ ...BROKEN_TARGET, ...DEAD_ON_THE_WAY_BACK });

export function testThereAndBack(strategy: SceneStrategy): void {
  const sceneOf = useFaultScene(strategy);
  afterEach(() => Promise.all(sceneOf().newEnsemble.map(({ name }) => sceneOf().lab.host(name).start())));

  for (let round = 0; round < Math.max(forward.length, back.length); round++) {
    for (const [name, fault] of forward.slice(round, round + 1)) {
      test(`migration: ${name}`, async () => {
        const scene = sceneOf();
        await scene.beOn("source");
        await untilQuorum(scene.lab.oldEnsemble);
        await fault(scene);
      });
    }
    for (const [name, fault] of back.slice(round, round + 1)) {
      test(`rollback: ${name}`, async () => {
        const scene = sceneOf();
        await scene.beOn("target");
        await scene.writeOnTarget(`/since-${round}`);
        await fault(scene);
      });
    }
  }
}
