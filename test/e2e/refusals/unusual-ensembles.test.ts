/**
 * Tests ensembles that differ from their arguments or from a standard installation. Each must be migrated without loss,
 * or refused in the preview before anything changes.
 */
import { formatProblem } from "../../../core/engine/errors";
import type { MigrationArgs } from "../../../core/migration/state/args";
import { removeEnsemble } from "../../../core/operations/ensemble/ensure";
import { previewMigration } from "../../../core/operations/migration/preview";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import type { Arguments } from "../../lab/arguments";
import { ZK_CLIENT_PORT, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { createLabHostDialler } from "../direct/dial";
import { runWithFaultBetweenSteps, cutOffFromOperator, reconnectToOperator } from "../direct/faults";
import { afterStep } from "../direct/run-points";
import { SOURCE_SERVER_SCRIPT, Scene, captureRun } from "../direct/scene";
import { readChildren, readTree, withZooKeeperSession, createZnodes } from "../direct/tree";

const ZOO_CFG = "/opt/zookeeper-3.4.14/conf/zoo.cfg";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.open("zookeeper", { znodes: 50 });
});
afterAll(() => scene?.close());
beforeEach(() => scene.reset());

const getSourceConnectString = () => scene.lab.inventory.old;
const getTargetConnectString = () => scene.lab.inventory.new;

function buildArgs(strategy: "live" | "snapshot", change?: (args: Arguments) => void): MigrationArgs {
  return scene.buildArgs((args) => {
    args["strategy"] = strategy;
    change?.(args);
  });
}

/** Returns the reasons for the refusal, or "accepted". */
async function previewMigrationAsText(args: MigrationArgs): Promise<string> {
  const shown = await previewMigration(args, { log: () => undefined });
  return "problems" in shown ? shown.problems.map(formatProblem).join("\n") : "accepted";
}

const runOnSourceHosts = (script: string) =>
  Promise.all(scene.lab.oldEnsemble.map(({ name }) => scene.runOnHost(name, script)));
const runOnTargetHosts = (script: string) =>
  Promise.all(scene.newEnsemble.map(({ name }) => scene.runOnHost(name, script)));

test("undeclared members are reported, even if zoo.cfg no longer lists them", async () => {
  const leader = await scene.findSourceLeader();
  const [follower, missing] = scene.lab.oldEnsemble.filter(({ name }) => name !== leader);
  const buildArgsWithSourceHosts = (...names: string[]) =>
    buildArgs("snapshot", ({ source }) => {
      source.hosts = Object.fromEntries(
        Object.entries(source.hosts).filter(([name]) => names.includes(name)),
      );
    });

  const alone = await previewMigrationAsText(buildArgsWithSourceHosts(leader));
  for (const { address } of [follower!, missing!])
    expect(alone).toMatch(new RegExp(`=${address}:.*\\[member-undeclared\\]`));
  expect((await scene.migrate(buildArgsWithSourceHosts(leader, follower!.name))).failed).toContain(
    `=${missing!.address}:`,
  );

  await runOnSourceHosts(`sed -i '/=${missing!.address}:/d' ${ZOO_CFG}`);
  expect(await previewMigrationAsText(buildArgsWithSourceHosts(leader, follower!.name))).toContain(
    `followed from ${missing!.address},`,
  );
});

test("a containerized server whose data is not in the declared directory is refused", async () => {
  const leader = await scene.findSourceLeader();
  const follower = scene.lab.oldEnsemble.find(({ name }) => name !== leader)!;
  const { name, address } = follower;
  const startServerInContainer = (enter: string, config: string) =>
    scene.runOnHost(
      name,
      `printf '${config}' > /srv/zoo.cfg; mkdir -p /conf /srv/data; rm -f ${ZK_DATA_DIR}/zookeeper_server.pid
      ${enter} unshare -m sh -c 'mount --bind /srv /conf; ${SOURCE_SERVER_SCRIPT} start /conf/zoo.cfg' >/dev/null 2>&1`,
    );

  // Only other hosts can reach the containerized server. From its own host, it looks like a member that is down.
  await scene.runOnHost(name, `${SOURCE_SERVER_SCRIPT} stop`);
  await scene.runOnHost(name, PUBLISH_BY_NAT, address, address.replace(/\d+$/, "249"));
  try {
    await startServerInContainer(
      "nsenter --net=/run/netns/container",
      `dataDir=/srv/data\\nclientPort=${ZK_CLIENT_PORT}\\n`,
    );
    await waitForLabQuorum([follower]);
    const { failed } = await scene.migrate(buildArgs("snapshot"));
    expect(failed).toMatch(new RegExp(`${name}: .*\\[server-not-visible\\]`));
    expect(await queryServerMode(scene.lab.host(leader).spec)).toBe("leader");
  } finally {
    // Removes the bridge here, because resetting the lab does not restore the host's network configuration.
    await scene.runOnHost(name, "ip link del docker0");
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

test("servers configured by zookeeper.properties migrate live, and the target rejects local clients while it replicates", async () => {
  const file = "/etc/kafka/zookeeper.properties";
  await runOnSourceHosts(
    `${SOURCE_SERVER_SCRIPT} stop; mkdir -p /etc/kafka; mv ${ZOO_CFG} ${file}; ${SOURCE_SERVER_SCRIPT} start ${file}`,
  );
  await waitForLabQuorum(scene.lab.oldEnsemble);
  const addPropertiesFileToSourceCommands = ({ source }: Arguments) =>
    Object.assign(source, {
      start: `${SOURCE_SERVER_SCRIPT} start ${file}`,
      stop: `${SOURCE_SERVER_SCRIPT} stop ${file}`,
    });
  const withoutLogs = buildArgs(
    "live",
    (args) => delete addPropertiesFileToSourceCommands(args)["dataLogDir"],
  );
  expect(await previewMigrationAsText(withoutLogs)).toContain("[data-folder-differs]");

  const args = buildArgs("live", (input) => {
    addPropertiesFileToSourceCommands(input);
    // With forwarding, the old hosts' local clients would reach the target instead of the closed port.
    input["forwardClientPort"] = false;
  });
  const acceptedAddresses: string[] = [];
  const createLocalClientPortProbe = (name: string) => async () =>
    acceptedAddresses.push(
      await scene.runOnHost(
        name,
        'bash --norc -c "$1" bash "$2"',
        CONNECT,
        scene.lab.host(name).spec.address,
      ),
    );

  const migration = await runWithFaultBetweenSteps(
    (onStep) => scene.migrate(args, onStep),
    afterStep("zk.verifyTree"),
    createLocalClientPortProbe("zk-new2"),
  );
  expect([migration.failed, acceptedAddresses]).toEqual(["", [""]]);
  await createLocalClientPortProbe("zk-new2")();
  expect(acceptedAddresses[1]).toContain("127.0.0.1");
});

/** Prints each local address on which root can connect to the client port. Argument: $1 the host's address. */
const CONNECT = `for address in "$1" 127.0.0.1 127.0.1.1 ::1; do
  if (exec 3<>"/dev/tcp/$address/${ZK_CLIENT_PORT}") 2>/dev/null; then echo "$address"; fi
done`;

test("a migration by snapshot needs no permission on / or /zookeeper", async () => {
  await createZnodes(getSourceConnectString(), "/app", 1);
  const admin = await connectZooKeeper({
    host: createLabHostDialler(scene.lab.oldEnsemble[0]),
    port: ZK_CLIENT_PORT,
  });
  for (const path of ["/zookeeper/quota", "/zookeeper", "/"])
    await admin.setACL(path, [{ perms: 31, scheme: "digest", id: "admin:x1nq8J5GOJVPY6zgzhtTtA9izLc=" }]);
  await admin.close();
  expect(await scene.migrate(buildArgs("snapshot"))).toMatchObject({ failed: "" });
  expect(await readChildren(getTargetConnectString(), "/app")).toEqual(["n0"]);
});

test("a target that others use is not overwritten, running or not, until its data directories are renamed", async () => {
  const args = buildArgs("snapshot");
  await runOnTargetHosts(formatServiceCommand(args.target, "start"));
  await waitForLabQuorum(scene.newEnsemble);
  expect(await previewMigrationAsText(args)).toBe("accepted");

  await withZooKeeperSession(getTargetConnectString(), async () => {
    expect(await previewMigrationAsText(args)).toContain("[target-has-clients]");
  });
  await createZnodes(getTargetConnectString(), "/theirs", 1);
  const refusal = /\/theirs.*\[target-has-data\]/;
  expect((await scene.migrate(args)).failed).toMatch(refusal);
  expect(await readTree(getTargetConnectString())).toHaveProperty(["/theirs/n0"]);

  await runOnTargetHosts(formatServiceCommand(args.target, "stop"));
  expect(await previewMigrationAsText(args)).toMatch(refusal);
  await runOnTargetHosts(
    `for dir in ${ZK_DATA_DIR} ${ZK_DATA_LOG_DIR}; do mv $dir/version-2 $dir/theirs; done`,
  );
  expect(await previewMigrationAsText(args)).toBe("accepted");
});

test("removal skips a dead host, but fails if a running host is only cut off from the operator", async () => {
  const target = scene.buildTargetArgs();
  await scene.installTarget(target);
  const removeTarget = () => captureRun((log) => removeEnsemble(target, { log }));
  await cutOffFromOperator(scene, "zk-new3");
  expect((await removeTarget()).failed).toContain("[running-host-unreachable]");
  await reconnectToOperator(scene, "zk-new3");
  expect((await Promise.all(scene.newEnsemble.map(queryServerMode))).sort()).toEqual([
    "follower",
    "follower",
    "leader",
  ]);

  await scene.lab.host("zk-new3").kill();
  expect(await removeTarget()).toEqual({
    failed: "",
    output: expect.stringContaining("zk-new3  gone"),
  });
  for (const name of ["zk-new1", "zk-new2"]) {
    expect(await scene.runOnHost(name, "ls -d /opt/zookeeper/apache-* 2>/dev/null || true")).toBe("");
  }
});
