/** Seeding from a real 3.4.14 that no client has used, which has neither a snapshot nor a log. */
import { mkdirSync, mkdtempSync, readdirSync } from "node:fs";
import { seed } from "../../core/zookeeper/steps/seed/seed";
import { getServerLimits } from "../../core/zookeeper/steps/seed/server-limits";
import { createTestContext, fakeEnsemble, FakeRuntime } from "../unit/runtime";
import { setUpSshFixture } from "./ssh-fixture";
import { startZooKeeper } from "./zookeeper";
import type { FakeHost } from "../unit/fake-host";

const scene = setUpSshFixture();

test("copies the empty tree, also when the step is repeated", async () => {
  const zookeeper = await startZooKeeper("3.4.14");
  try {
    const name = "127.0.0.1";
    const dataDir = `${zookeeper.directory}/data`;
    expect(readdirSync(`${dataDir}/version-2`)).toEqual([]);
    const from = fakeEnsemble("source", [name], { clientPort: zookeeper.port, dataDir, dataLogDir: dataDir });
    const to = fakeEnsemble("target", [name], { dataDir: mkdtempSync(scene.path("target-")) });
    const runtime = new FakeRuntime([]).withArguments({
      ensemble: (side) => (side === "source" ? from : to),
    });
    runtime.hosts.set(name, scene.zk1 as FakeHost);
    mkdirSync(`${to.dataDir}/version-2`);
    const params = {
      donor: name,
      servers: [name],
      limits: getServerLimits(to, false),
      isReplicating: true,
    };
    const context = createTestContext(seed.step({ from, to }, { params }), runtime);

    const staged = await seed.handler.apply(context);

    expect(staged).toMatchObject({ lastZxid: "2", znodes: 3 });
    expect(await seed.handler.apply(context)).toEqual(staged);
  } finally {
    await zookeeper.stop();
  }
});
