/** Tests hardened or tuned hosts. Each must be refused in the preview, or be migrated successfully. */
import { query } from "../lab/clickhouse";
import { discover, preview } from "./direct/discovered";
import { OLD_SERVER, Scene } from "./direct/scene";
import { readTree, withZooKeeper, write } from "./direct/tree";
import { BRIDGE_ADDRESS } from "../lab/layout";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.bare({ scenario: "clickhouse", metrics: false });
});
afterAll(() => scene?.close());

const written = () =>
  scene.arguments((args) => {
    args.consumers = args["lab consumers"] as typeof args.consumers;
    args.target["startsWithData"] = true;
  });

const inLogin = (line: string) => [`echo '${line}' >>/root/.bashrc`, "sed -i '$d' /root/.bashrc"] as const;
const mounted = (options: string, folder: string) =>
  [
    `mkdir -p ${folder}; mount -t tmpfs -o size=4g,mode=755,${options} tmpfs ${folder}`,
    `umount ${folder}; rmdir ${folder}`,
  ] as const;

test.each([
  ["free inodes", ...mounted("nr_inodes=5", "/opt/zookeeper/data")],
  ["noexec", ...mounted("noexec", "/opt/zookeeper")],
  ["read-only", ...mounted("ro", "/alidata1")],
  ["/opt, which the servers' user may not enter", "chmod 700 /opt", "chmod 755 /opt"],
  ["ulimit -f", ...inLogin("ulimit -f 2048")],
  ["_JAVA_OPTIONS", ...inLogin("export _JAVA_OPTIONS=-Xmx64m")],
])("the preview reports a host that is unfit because of %s", async (words, cause, cure) => {
  await scene.on("zk-new2", cause);
  const { refused } = await preview(written()).finally(() => scene.on("zk-new2", cure));
  expect(refused).toMatch(new RegExp(`^zk-new2: found .*${words}.*\\[host-unfit\\]$`));
});

test("a migration and a rollback survive a strict umask, a watchdog, dropped large packets, ACLs, a quota and stopped fetches", async () => {
  const { lab } = scene;
  const fromOld = lab.oldEnsemble.map(({ address }) => address).join();
  const drops = `table ip own { chain in { type filter hook input priority 0; ip saddr { ${fromOld} } ip length > 1400 drop; }; }`;
  for (const { name } of scene.newEnsemble)
    await scene.on(name, `${inLogin("umask 077")[0]}; nft '${drops}'`);
  const watchdog = `while sleep 3; do pgrep -f Quorum[P]eerMain || ${OLD_SERVER} start; done`;
  for (const { name } of lab.oldEnsemble)
    await scene.on(name, `${inLogin("umask 077")[0]}; setsid sh -c '${watchdog}' >/dev/null 2>&1 &`);
  await write(lab.inventory.old, "/limited", 8);
  await withZooKeeper(lab.inventory.old, async (session) => {
    await session.create("/zookeeper/quota/limited", "");
    await session.create("/zookeeper/quota/limited/zookeeper_limits", "count=5,bytes=-1");
    await session.create("/zookeeper/quota/limited/zookeeper_stats", "count=0,bytes=0");
    await session.create("/by-ip", "");
    await session.setAcl("/by-ip", [{ scheme: "ip", auth: BRIDGE_ADDRESS, perms: 31 }]);
  });
  await query(lab.clickhouse[1]!, "SYSTEM STOP FETCHES lab.events");
  await query(lab.clickhouse[0]!, "INSERT INTO lab.events VALUES (today(), 'odd', 1, '')");

  expect((await preview(written())).refused).toBe("");
  const args = await discover(written());
  await scene.install(args.target);
  expect((await scene.up(args)).failed).toBe("");
  expect(JSON.stringify(await readTree(lab.inventory.new))).toContain("/by-ip");
  expect((await scene.destroy(args)).failed).toBe("");
});
