/** Tests hardened or tuned hosts. Each must be refused in the preview, or be migrated successfully. */
import { queryClickHouse } from "../../lab/clickhouse";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { SOURCE_SERVER_SCRIPT, Scene } from "../direct/scene";
import { readTree, withZooKeeperSession, createZnodes } from "../direct/tree";
import { BRIDGE_ADDRESS } from "../../lab/layout";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.openWithoutTarget({ scenario: "clickhouse", metrics: false });
});
afterAll(() => scene?.close());

const buildRawArgs = () =>
  scene.buildRawArgs((args) => {
    args.consumers = args["lab consumers"] as typeof args.consumers;
    args.target["startsWithData"] = true;
  });

const buildBashrcEditAndUndoCommands = (line: string) =>
  [`echo '${line}' >>/root/.bashrc`, "sed -i '$d' /root/.bashrc"] as const;
const buildMountAndUnmountCommands = (options: string, directory: string) =>
  [
    `mkdir -p ${directory}; mount -t tmpfs -o size=4g,mode=755,${options} tmpfs ${directory}`,
    `umount ${directory}; rmdir ${directory}`,
  ] as const;

test.each([
  ["free inodes", ...buildMountAndUnmountCommands("nr_inodes=5", "/opt/zookeeper/data")],
  ["noexec", ...buildMountAndUnmountCommands("noexec", "/opt/zookeeper")],
  ["read-only", ...buildMountAndUnmountCommands("ro", "/var/log/zookeeper")],
  [
    "the logs of another ZooKeeper",
    "install -D /dev/null /var/log/zookeeper/zookeeper.log",
    "rm -r /var/log/zookeeper",
  ],
  ["/opt, which the servers' user may not enter", "chmod 700 /opt", "chmod 755 /opt"],
  ["ulimit -f", ...buildBashrcEditAndUndoCommands("ulimit -f 2048")],
  ["_JAVA_OPTIONS", ...buildBashrcEditAndUndoCommands("export _JAVA_OPTIONS=-Xmx64m")],
])("the preview reports a host that is unfit because of %s", async (words, setUp, tearDown) => {
  await scene.runOnHost("zk-new2", setUp);
  const { refused } = await runPreview(buildRawArgs()).finally(() => scene.runOnHost("zk-new2", tearDown));
  expect(refused).toMatch(
    new RegExp(`^zk-new2: a server cannot run and write with .*${words}.*\\[host-unfit\\]$`),
  );
});

test("a migration and a rollback survive a strict umask, a watchdog, dropped large packets, ACLs, a quota and stopped fetches", async () => {
  const { lab } = scene;
  const fromOld = lab.oldEnsemble.map(({ address }) => address).join();
  const drops = `table ip own { chain in { type filter hook input priority 0; ip saddr { ${fromOld} } ip length > 1400 drop; }; }`;
  for (const { name } of scene.newEnsemble)
    await scene.runOnHost(name, `${buildBashrcEditAndUndoCommands("umask 077")[0]}; nft '${drops}'`);
  const watchdog = `while sleep 3; do pgrep -f Quorum[P]eerMain || ${SOURCE_SERVER_SCRIPT} start; done`;
  for (const { name } of lab.oldEnsemble)
    await scene.runOnHost(
      name,
      `${buildBashrcEditAndUndoCommands("umask 077")[0]}; setsid sh -c '${watchdog}' >/dev/null 2>&1 &`,
    );
  await createZnodes(lab.inventory.old, "/limited", 8);
  await withZooKeeperSession(lab.inventory.old, async (session) => {
    await session.create("/zookeeper/quota/limited", "");
    await session.create("/zookeeper/quota/limited/zookeeper_limits", "count=5,bytes=-1");
    await session.create("/zookeeper/quota/limited/zookeeper_stats", "count=0,bytes=0");
    await session.create("/by-ip", "");
    await session.setAcl("/by-ip", [{ scheme: "ip", auth: BRIDGE_ADDRESS, perms: 31 }]);
  });
  await queryClickHouse(lab.clickhouse[1]!, "SYSTEM STOP FETCHES lab.events");
  await queryClickHouse(lab.clickhouse[0]!, "INSERT INTO lab.events VALUES (today(), 'odd', 1, '')");

  expect((await runPreview(buildRawArgs())).refused).toBe("");
  const byDefault = await discoverMigrationArgs(buildRawArgs());
  await scene.installTarget(byDefault.target);
  // The ip: ACL is newer than the snapshot that the preview reads, so only the copy finds it, before the pause.
  const refused = await scene.up(byDefault);
  expect(refused.failed).toContain("[forwarding-ip-acl]");
  expect(refused.output).not.toContain("freeze the");

  const args = { ...byDefault, forwardClientPort: false };
  expect((await scene.up(args)).failed).toBe("");
  expect(JSON.stringify(await readTree(lab.inventory.new))).toContain("/by-ip");
  expect((await scene.destroy(args)).failed).toBe("");
});
