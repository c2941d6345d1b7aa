/**
 * Tests ensembles that differ from their arguments or from a standard installation. Each must be migrated without loss,
 * or refused in the preview before anything changes.
 */
import { formatProblem } from "../../core/engine/errors";
import type { MigrationArgs } from "../../core/migration/state/args";
import { previewMigration } from "../../core/migration/operations/preview";
import { connectZooKeeper } from "../../core/zookeeper/protocol/client/connect";
import { serviceCommand } from "../../core/zookeeper/server/ensemble-of";
import type { Arguments } from "../lab/arguments";
import { BRIDGE_ADDRESS, ZK_CLIENT_PORT, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../lab/layout";
import { modeOf, untilQuorum } from "../lab/old-zookeeper";
import { dialDirectly } from "./direct/dial";
import { betweenSteps } from "./direct/faults";
import { after } from "./direct/places";
import { OLD_SERVER, Scene } from "./direct/scene";
import { readTree, withZooKeeper, write } from "./direct/tree";

const ZOO_CFG = "/opt/zookeeper-3.4.14/conf/zoo.cfg";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("zookeeper", { znodes: 50 });
});
afterAll(() => scene?.close());
beforeEach(() => scene.reset());

const oldServers = () => scene.lab.inventory.old;
const newServers = () => scene.lab.inventory.new;

function moving(strategy: "live" | "snapshot", change?: (args: Arguments) => void): MigrationArgs {
  return scene.args((args) => {
    args["strategy"] = strategy;
    change?.(args);
  });
}

/** Returns the reasons for the refusal, or "accepted". */
async function preview(args: MigrationArgs): Promise<string> {
  const shown = await previewMigration(args, { say: () => undefined });
  return "problems" in shown ? shown.problems.map(formatProblem).join("\n") : "accepted";
}

const onOld = (script: string) =>
  Promise.all(scene.lab.oldEnsemble.map(({ name }) => scene.on(name, script)));
const onNew = (script: string) => Promise.all(scene.newEnsemble.map(({ name }) => scene.on(name, script)));

test("undeclared members are reported, even if zoo.cfg no longer lists them", async () => {
  const leader = await scene.oldLeader();
  const [follower, missing] = scene.lab.oldEnsemble.filter(({ name }) => name !== leader);
  const only = (...names: string[]) =>
    moving("snapshot", ({ source }) => {
      source.hosts = Object.fromEntries(
        Object.entries(source.hosts).filter(([name]) => names.includes(name)),
      );
    });

  const alone = await preview(only(leader));
  for (const { address } of [follower!, missing!])
    expect(alone).toContain(`=${address}:2888:3888, a member that is not in source.hosts`);
  expect((await scene.forward(only(leader, follower!.name))).failed).toContain(`=${missing!.address}:`);

  await onOld(`sed -i '/=${missing!.address}:/d' ${ZOO_CFG}`);
  expect(await preview(only(leader, follower!.name))).toContain(`followed from ${missing!.address},`);
});

test("a containerized server whose data is not in the declared directory is refused", async () => {
  const leader = await scene.oldLeader();
  const follower = scene.lab.oldEnsemble.find(({ name }) => name !== leader)!;
  const { name, address } = follower;
  const inContainer = (enter: string, config: string) =>
    scene.on(
      name,
      `printf '${config}' > /srv/zoo.cfg; mkdir -p /conf /srv/data; rm -f ${ZK_DATA_DIR}/zookeeper_server.pid
      ${enter} unshare -m sh -c 'mount --bind /srv /conf; ${OLD_SERVER} start /conf/zoo.cfg' >/dev/null 2>&1`,
    );

  // Only other hosts can reach the containerized server. From its own host, it looks like a member that is down.
  await scene.on(name, `${OLD_SERVER} stop`);
  await scene.on(name, PUBLISH_BY_NAT, address, address.replace(/\d+$/, "249"));
  try {
    await inContainer(
      "nsenter --net=/run/netns/container",
      `dataDir=/srv/data\\nclientPort=${ZK_CLIENT_PORT}\\n`,
    );
    await untilQuorum([follower]);
    const { failed } = await scene.forward(moving("snapshot"));
    expect(failed).toContain(`${name}: found an answer at ${address}:${ZK_CLIENT_PORT}, asked from zk-`);
    expect(failed).toContain("[server-not-visible]");
    expect(await modeOf(scene.lab.host(leader).spec)).toBe("leader");
  } finally {
    // A reset does not restore the host's network configuration.
    await scene.on(name, "ip link del docker0");
  }
});

/** Publishes a container's client port as Docker does. Arguments: $1 the host's address, $2 the container's address. */
const PUBLISH_BY_NAT = `set -e
ip netns add container
ip link add docker0 type veth peer name eth9 netns container
ip address add "$1" peer "$2" dev docker0; ip link set docker0 up
ip -n container address add "$2" peer "$1" dev eth9
ip -n container link set eth9 up; ip -n container link set lo up; ip -n container route add default via "$1"
echo 1 > /proc/sys/net/ipv4/ip_forward
nft "table ip docker { chain publish { type nat hook prerouting priority -100; ip daddr $1 tcp dport ${ZK_CLIENT_PORT} dnat to $2; }; }"`;

test("servers configured by zookeeper.properties migrate and roll back live, and reject local clients while replicating", async () => {
  const file = "/etc/kafka/zookeeper.properties";
  await onOld(`${OLD_SERVER} stop; mkdir -p /etc/kafka; mv ${ZOO_CFG} ${file}; ${OLD_SERVER} start ${file}`);
  await untilQuorum(scene.lab.oldEnsemble);
  const onFile = ({ source }: Arguments) =>
    Object.assign(source, { start: `${OLD_SERVER} start ${file}`, stop: `${OLD_SERVER} stop ${file}` });
  const withoutLogs = moving("live", (args) => delete onFile(args)["dataLogDir"]);
  expect(await preview(withoutLogs)).toContain(`${file}: found dataLogDir=${ZK_DATA_LOG_DIR}`);

  const args = moving("live", onFile);
  const gotIn: string[] = [];
  const connectOn = (name: string) => async () =>
    gotIn.push(
      await scene.on(name, 'bash --norc -c "$1" bash "$2"', CONNECT, scene.lab.host(name).spec.address),
    );

  const there = await betweenSteps(
    (onStep) => scene.forward(args, onStep),
    after("zk.verifyTree"),
    connectOn("zk-new2"),
  );
  expect([there.failed, gotIn]).toEqual(["", [""]]);
  await write(newServers(), "/after", 3);
  const tree = await readTree(newServers());
  const back = await betweenSteps(
    (onStep) => scene.back(args, onStep),
    after("zk.verifyTree"),
    connectOn("zk-old2"),
  );
  expect([back.failed, gotIn]).toEqual(["", ["", ""]]);
  expect(await readTree(oldServers())).toEqual(tree);
  await connectOn("zk-old2")();
  expect(gotIn[2]).toContain("127.0.0.1");
});

/** Prints each local address on which root can connect to the client port. Argument: $1 the host's address. */
const CONNECT = `for address in "$1" 127.0.0.1 127.0.1.1 ::1; do
  if (exec 3<>"/dev/tcp/$address/${ZK_CLIENT_PORT}") 2>/dev/null; then echo "$address"; fi
done`;

test("a migration, a rollback and a second migration by snapshot need no permission on / or /zookeeper", async () => {
  await write(oldServers(), "/app", 1);
  const admin = await connectZooKeeper({
    host: dialDirectly(scene.lab.oldEnsemble[0]),
    port: ZK_CLIENT_PORT,
  });
  for (const path of ["/zookeeper/quota", "/zookeeper", "/"])
    await admin.setACL(path, [{ perms: 31, scheme: "digest", id: "admin:x1nq8J5GOJVPY6zgzhtTtA9izLc=" }]);
  await admin.close();
  const args = moving("snapshot");
  const children = (servers: string) => withZooKeeper(servers, (session) => session.children("/app"));

  expect(await scene.forward(args)).toMatchObject({ failed: "" });
  await write(newServers(), "/app/after", 1);
  expect(await scene.back(args)).toMatchObject({ failed: "" });
  expect(await children(oldServers())).toContain("after");
  expect(await scene.forward(args)).toMatchObject({ failed: "" });
  expect(await children(newServers())).toContain("after");
});

test("a target that others use is not overwritten, running or not, until its data directories are renamed", async () => {
  const args = moving("snapshot");
  await onNew(serviceCommand(args.target, "start"));
  await untilQuorum(scene.newEnsemble);
  expect(await preview(args)).toBe("accepted");

  await withZooKeeper(newServers(), async () => {
    expect(await preview(args)).toContain(`found clients of the target: ${BRIDGE_ADDRESS};`);
  });
  await write(newServers(), "/theirs", 1);
  const refusal = /znodes that this migration did not put there: \/theirs;.*kind: tree/;
  expect((await scene.forward(args)).failed).toMatch(refusal);
  expect(await readTree(newServers())).toHaveProperty(["/theirs/n0"]);

  await onNew(serviceCommand(args.target, "stop"));
  expect(await preview(args)).toMatch(refusal);
  await onNew(`for dir in ${ZK_DATA_DIR} ${ZK_DATA_LOG_DIR}; do mv $dir/version-2 $dir/theirs; done`);
  expect(await preview(args)).toBe("accepted");
});
