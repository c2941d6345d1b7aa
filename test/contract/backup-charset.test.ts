/** ZooKeeper digests paths in its JVM's charset. ANSI_X3.4-1968 is what Java 8 to 17 use when they are started without a locale. */
import { writeBackup } from "../../core/zookeeper/backup/backup-file";
import { connectZooKeeper } from "../../core/zookeeper/protocol/client/connect";
import { fakeEnsemble } from "../unit/runtime";
import { setUpSshFixture } from "./ssh-fixture";
import { createLoopbackDialler, startZooKeeper } from "./zookeeper";

const NAME = "127.0.0.1";
const scene = setUpSshFixture();

test.each([
  ["UTF-8", "/订单", true],
  ["ANSI_X3.4-1968", "/orders", true],
  ["ANSI_X3.4-1968", "/订单", false],
  ["GBK", "/订单", false],
])("a server in %s with the znode %s can be backed up", async (charset, path, matchesDigest) => {
  const server = await startZooKeeper("3.7.1", { jvm: [`-Dfile.encoding=${charset}`] });
  const client = await connectZooKeeper({ host: createLoopbackDialler(), port: server.port });
  try {
    await client.create(path, null);
    const dataDir = `${server.directory}/data`;
    const ensemble = fakeEnsemble("source", [NAME], {
      clientPort: server.port,
      dataDir,
      dataLogDir: dataDir,
    });
    const connected = ensemble.withHosts({ hostNames: [NAME], host: () => scene.zk1 });
    const backup = writeBackup(connected, scene.path(`backup-${server.port}`), { log: () => undefined });
    expect(await backup).toMatchObject({ matchesDigest, tree: { znodes: 5 } });
  } finally {
    await client.close();
    await server.stop();
  }
});
