/** Tests discovery of a source for which the arguments list only the hosts. The hosts run a real systemd. */
import { observeStatus } from "../../../core/operations/migration/status";
import type { Arguments } from "../../lab/arguments";
import { BRIDGE_ADDRESS, ZK_CLIENT_PORT, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { sendLabFourLetterWord, queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { SOURCE_SERVER_SCRIPT, Scene } from "../direct/scene";
import { readTree, withZooKeeperSession, createZnodes } from "../direct/tree";

const CONF = "/opt/zookeeper-3.4.14/conf";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.openWithoutTarget({ scenario: "zookeeper", znodes: 50, systemd: true, metrics: false });
});
afterAll(() => scene?.close());
beforeEach(() => scene.reset());

const runOnSourceHosts = (script: string, ...args: string[]) =>
  Promise.all(scene.lab.oldEnsemble.map(({ name }) => scene.runOnHost(name, script, ...args)));

/** Builds arguments whose source has only its hosts and the fields of `source`. */
function buildArgsWithMinimalSource(source: object = {}, more: object = {}): Arguments {
  const args = scene.buildRawArgs();
  return { ...args, ...more, source: { hosts: args.source.hosts, ...source } };
}

const SCRIPT_COMMANDS = { start: `${SOURCE_SERVER_SCRIPT} start`, stop: `${SOURCE_SERVER_SCRIPT} stop` };

async function restartSourceWithScript(change: string): Promise<void> {
  await runOnSourceHosts(`${SOURCE_SERVER_SCRIPT} stop; ${change}`);
  await waitForLabQuorum(scene.lab.oldEnsemble);
}

const UNIT = `printf '[Service]\\nExecStart=${SOURCE_SERVER_SCRIPT} start-foreground\\nRestart=always\\n' >/etc/systemd/system/zk.service
  printf '[Service]\\nExecStart=/bin/sleep 1000\\n' >/etc/systemd/system/other.service
  systemctl daemon-reload; systemctl start zk other`;

test("servers in systemd units migrate with their settings, survive a power cut of the target, and roll back", async () => {
  await restartSourceWithScript(`printf 'tickTime=3000\\nmaxSessionTimeout=120000\\nfancy=1\\n' >>${CONF}/zoo.cfg
    echo 'JVMFLAGS="$JVMFLAGS -Djute.maxbuffer=4194304 -Dzookeeper.skipACL=yes"' >>${CONF}/java.env; ${UNIT}`);
  expect((await runPreview(buildArgsWithMinimalSource(SCRIPT_COMMANDS))).refused).toContain(
    "[supervisor-restarts-server]",
  );
  expect((await runPreview(buildArgsWithMinimalSource({ stop: "systemctl stop other" }))).refused).toMatch(
    /^source\.stop on zk-old1: .* does not run in other/,
  );

  const { refused, summary } = await runPreview(buildArgsWithMinimalSource());
  expect(refused).toBe("");
  for (const found of [`dataLogDir ${ZK_DATA_LOG_DIR}`, "stop systemctl stop zk.service", "skipACL=yes"])
    expect(summary).toContain(found);
  expect(summary).toMatch(/^Not inherited .*\bfancy\b/m);
  await scene.installTarget(
    (await discoverMigrationArgs(buildArgsWithMinimalSource({}, { strategy: "live" }))).target,
  );
  expect(
    (await scene.migrate(await discoverMigrationArgs(buildArgsWithMinimalSource({}, { strategy: "live" }))))
      .failed,
  ).toBe("");
  await createZnodes(scene.lab.inventory.new, "/after", 3);
  const tree = await readTree(scene.lab.inventory.new);
  expect(await observeStatus(await discoverMigrationArgs(buildArgsWithMinimalSource()))).toMatchObject({
    level: "ok",
    active: "target",
  });

  const fresh = scene.newEnsemble.map(({ name }) => scene.lab.host(name));
  await Promise.all(fresh.map((host) => host.kill()));
  await Promise.all(fresh.map((host) => host.start()));
  await waitForLabQuorum(scene.newEnsemble);
  expect(await readTree(scene.lab.inventory.new)).toEqual(tree);
  expect(await sendLabFourLetterWord(scene.newEnsemble[0]!, "conf")).toMatch(
    /tickTime=3000.*maxSessionTimeout=120000/s,
  );
  expect(await scene.runOnHost("zk-new1", "ps -ww -o args= -C java")).toContain("-Djute.maxbuffer=4194304");

  await scene.runOnHost("zk-new2", "systemctl stop zookeeper");
  const { level, findings } = await observeStatus(await discoverMigrationArgs(buildArgsWithMinimalSource()));
  expect([level, findings]).toMatchObject(["warning", [{ text: "zk-new2: stopped; it should serve" }]]);
  await scene.runOnHost("zk-new2", "systemctl start zookeeper");
  await waitForLabQuorum(scene.newEnsemble);

  // Reloads the modules to act as a new process, which knows only what is stored on the hosts.
  let args = await discoverMigrationArgs(buildArgsWithMinimalSource());
  await jest.isolateModulesAsync(async () => {
    args = await (await import("../direct/discovered")).discoverMigrationArgs(buildArgsWithMinimalSource());
    await (await import("../../../core/host/ssh/connection-pool")).closeConnectionPool();
  });
  expect((await scene.destroy(args)).failed).toBe("");
  expect(await readTree(scene.lab.inventory.old)).toEqual(tree);
  expect(await runOnSourceHosts("systemctl is-active zk")).toEqual(["active", "active", "active"]);
});

/** Imitates Docker's bridge without its proxy, so that only NAT rules publish the ports. $1 is the host's address. */
const NETWORK = `set -e
ip netns add c
ip link add docker0 type veth peer name eth9 netns c
ip address add 172.31.0.1/24 dev docker0; ip link set docker0 up
ip -n c address add 172.31.0.2/24 dev eth9
ip -n c link set eth9 up; ip -n c link set lo up; ip -n c route add default via 172.31.0.1
echo 1 >/proc/sys/net/ipv4/ip_forward
publish="ip daddr $1 tcp dport { ${ZK_CLIENT_PORT}, 2888, 3888 } dnat to 172.31.0.2"
nft "table ip docker {
  chain pre { type nat hook prerouting priority -100; $publish; }
  chain out { type nat hook output priority -100; $publish; }
  chain post { type nat hook postrouting priority 100; ip saddr 172.31.0.2 masquerade; }
}"`;

/** Imitates a container without a container engine, by giving the server its own network and mount namespaces. */
const CONTAINER = `#!/bin/sh
case $1 in
  start) setsid nsenter --net=/run/netns/c unshare -m sh -c '
      mount --bind ${ZK_DATA_DIR} /data; mount --bind ${ZK_DATA_LOG_DIR} /datalog; mount --bind /srv/conf /conf
      echo $$ >/run/container.pid; ZOOCFGDIR=/conf exec ${SOURCE_SERVER_SCRIPT} start-foreground' >/dev/null 2>&1 </dev/null & ;;
  stop) pid=$(cat /run/container.pid); kill "$pid" 2>/dev/null; while kill -0 "$pid" 2>/dev/null; do sleep 0.05; done ;;
esac`;

test("servers in containers migrate and roll back live", async () => {
  const { oldEnsemble, inventory } = scene.lab;
  try {
    await Promise.all(oldEnsemble.map(({ name, address }) => scene.runOnHost(name, NETWORK, address)));
    await runOnSourceHosts(
      'printf "%s\\n" "$1" >/usr/local/bin/container; chmod +x /usr/local/bin/container',
      CONTAINER,
    );
    await restartSourceWithScript(`mkdir /data /datalog /conf; cp -r ${CONF} /srv/conf
      sed -i 's|^dataDir=.*|dataDir=/data|; s|^dataLogDir=.*|dataLogDir=/datalog|; $a quorumListenOnAllIPs=true' /srv/conf/zoo.cfg
      container start`);
    const wanted = buildArgsWithMinimalSource(
      { start: "container start", stop: "container stop" },
      { strategy: "live" },
    );
    expect(await runPreview(wanted)).toEqual({
      refused: "",
      summary: expect.stringContaining(`dataDir ${ZK_DATA_DIR}`),
    });
    await withZooKeeperSession(inventory.old, async () => {
      expect((await runPreview(wanted)).refused).toContain(
        `${BRIDGE_ADDRESS}: this client has 1 connection to the source`,
      );
    });

    const args = await discoverMigrationArgs(wanted);
    await scene.installTarget(args.target);
    expect(await scene.migrate(args)).toMatchObject({
      failed: "",
      output: expect.stringMatching(/replicate from \S+ until caught up/),
    });
    expect(await Promise.all(oldEnsemble.map(queryServerMode))).toEqual(
      Array(3).fill(expect.stringContaining("ECONNREFUSED")),
    );
    await createZnodes(inventory.new, "/after", 3);
    const tree = await readTree(inventory.new);
    expect(await scene.destroy(args)).toMatchObject({
      failed: "",
      output: expect.stringMatching(/replicate from \S+ until caught up/),
    });
    expect(await readTree(inventory.old)).toEqual(tree);
  } finally {
    // Removes the bridge here, because resetting the lab does not restore a host's network configuration.
    await runOnSourceHosts("ip link del docker0");
  }
});

test("a client on a source host is reported, whichever address it connects to", async () => {
  for (const address of ["127.0.0.1", scene.lab.oldEnsemble[1]!.address]) {
    const connect = `exec 3<>/dev/tcp/${address}/${ZK_CLIENT_PORT}; exec -a billing sleep 600`;
    await scene.runOnHost("zk-old1", 'setsid bash --norc -c "$1" >/dev/null 2>&1 &', connect);
  }
  // Only a move without forwarding refuses the client, and counts its connections.
  const unforwarded = buildArgsWithMinimalSource(SCRIPT_COMMANDS, { forwardClientPort: false });
  await pollUntil("both are connected", async () => {
    const { refused } = await runPreview(unforwarded);
    return refused.includes("billing of the user root on zk-old1: this client has 2 connections")
      ? undefined
      : refused;
  });
});

test("a source that uses SASL is refused until the target has a JAAS file", async () => {
  await restartSourceWithScript(`echo 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_app="hunter2"; };' >/etc/jaas.conf
    echo authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider >>${CONF}/zoo.cfg
    echo 'JVMFLAGS="$JVMFLAGS -Djava.security.auth.login.config=/etc/jaas.conf"' >>${CONF}/java.env; ${SOURCE_SERVER_SCRIPT} start`);
  const { refused } = await runPreview(buildArgsWithMinimalSource(SCRIPT_COMMANDS));
  expect(refused).toMatch(/no file \/etc\/jaas.conf.*\[security-file-missing\]$/);
  expect(refused).not.toContain("hunter2");
});

test.each(["drop", "reject with tcp reset"])(
  "a firewall (%s) between the target hosts is detected before anything is installed",
  async (verdict) => {
    await scene.runOnHost(
      "zk-new2",
      `nft "table inet own { chain in { type filter hook input priority 0; iifname != lo tcp dport 4181 ${verdict}; }; }"`,
    );
    const { refused } = await runPreview(buildArgsWithMinimalSource(SCRIPT_COMMANDS));
    expect(refused).toMatch(
      new RegExp(`zk-new1[^:]*: there is no connection to ${scene.newEnsemble[1]!.address}:4181`),
    );
  },
);

test("the preview reports why Java does not start", async () => {
  await scene.runOnHost("zk-new1", "echo export JAVA_TOOL_OPTIONS=-XX:+Nonsense >>/root/.bashrc");
  expect((await runPreview(buildArgsWithMinimalSource(SCRIPT_COMMANDS))).refused).toContain(
    "zk-new1: Java does not start: Unrecognized VM option",
  );
  await scene.runOnHost("zk-new1", "sed -i '$d' /root/.bashrc");
});
