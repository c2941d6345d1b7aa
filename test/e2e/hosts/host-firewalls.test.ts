/**
 * Migrates and rolls back on old hosts that admit only some clients: zk-old1 with ufw and an unrelated Docker container,
 * zk-old2 with firewalld, and zk-old3 with plain nftables. The container is also a client of its own host.
 * Each test continues from the state that the previous test left.
 */
import { readFileSync } from "node:fs";
import { getClientKeyFile, PLAIN_USER } from "../../lab/disk";
import { requireManagedTarget, type ManagedMigrationArgs } from "../../unit/inputs";
import { findForwardingLeftovers } from "../harness/forwarding-leftovers";
import { BRIDGE_ADDRESS, ZK_CLIENT_PORT } from "../../lab/layout";
import { SessionWriter } from "../../lab/load/session-writer";
import { queryServerMode } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { Scene } from "../direct/scene";
import { installDocker, installFirewalld, installUfw, runOnHost, WEB_PORT } from "../harness/host-firewalls";

const STRANGER = "app2";
const DOCKER_NETWORK = "172.17.0.0/16";
/** Sorted, because ufw and Docker add their rules in either order at boot. */
const DESCRIBE_NETWORK = `nft -s list ruleset | sort; ip -4 rule; ip -4 route; ip xfrm policy
  grep . /proc/sys/net/ipv4/conf/{all,eth0,lo}/{forwarding,route_localnet,disable_policy}`;

let scene: Scene;
let args: ManagedMigrationArgs;
let writer: SessionWriter;
let original: string[];
let allowed: string[];

const run = (name: string, script: string) => runOnHost(scene.lab.host(name), script);
const describeNetworks = () =>
  Promise.all(scene.lab.oldEnsemble.map(({ name }) => run(name, DESCRIBE_NETWORK)));

beforeAll(async () => {
  scene = await Scene.openWithoutTarget({ scenario: "apps", layout: "unit", znodes: 50, metrics: false });
  const { lab } = scene;
  allowed = [
    BRIDGE_ADDRESS,
    DOCKER_NETWORK,
    ...[...lab.oldEnsemble, ...scene.newEnsemble].map(({ address }) => address),
  ];
  await Promise.all([
    installUfw(lab.host("zk-old1"), allowed).then(() => installDocker(lab.host("zk-old1"))),
    installFirewalld(lab.host("zk-old2"), allowed),
    run(
      "zk-old3",
      `nft 'table inet owner { chain input { type filter hook input priority 0; iif lo accept
        tcp dport ${ZK_CLIENT_PORT} ip saddr != { ${allowed.join(", ")} } reject; }; }'`,
    ),
  ]);
  original = await describeNetworks();
  writer = await SessionWriter.start(lab.inventory.old);
}, 900_000);
afterAll(() => scene?.close());

/** Waits until every old address serves an allowed client and the container answers, and then tries the stranger. */
async function expectAccessUnchanged(): Promise<void> {
  const { lab } = scene;
  const connect = async (address: string, port: number) =>
    run(
      STRANGER,
      `timeout 2 bash --norc -c ': </dev/tcp/${address}/${port}' 2>/dev/null && echo open || echo blocked`,
    );
  for (const spec of lab.oldEnsemble)
    await pollUntil(`${spec.name} serves`, async () => {
      const mode = await queryServerMode(spec);
      return /leader|follower/.test(mode) ? undefined : mode;
    });
  await pollUntil("the container answers", async () => {
    const outcome = await connect(lab.host("zk-old1").spec.address, WEB_PORT);
    return outcome === "open" ? undefined : outcome;
  });
  await pollUntil("the container is served by its own host", async () => {
    const ask = `exec 3<>/dev/tcp/${lab.host("zk-old1").spec.address}/${ZK_CLIENT_PORT}; echo srvr >&3; cat <&3`;
    const answer = await run(
      "zk-old1",
      `docker exec $(docker ps -q) timeout 2 bash --norc -c '${ask}' 2>&1 || :`,
    );
    return /Mode: /.test(answer) ? undefined : answer;
  });
  const outcomes = await Promise.all(lab.oldEnsemble.map(({ address }) => connect(address, ZK_CLIENT_PORT)));
  expect(outcomes).toEqual(["blocked", "blocked", "blocked"]);
}

test("before the migration, the stranger is locked out", expectAccessUnchanged);

/** The new hosts are reached as an ordinary user, whom their closed servers must admit. */
const buildArgs = () =>
  scene.buildRawArgs(({ target }) => {
    target["startsWithData"] = true;
    const login = { user: PLAIN_USER, privateKey: readFileSync(getClientKeyFile(PLAIN_USER), "utf8") };
    for (const host of Object.values(target.hosts))
      Object.assign(host, { sudo: true, connection: { ...host.connection, ...login } });
  });

/** Replaces the rules of the new hosts. Their default is to admit, and so they need no rule for the quorum. */
const restrictNewHosts = (clients: readonly string[]) =>
  Promise.all(
    scene.newEnsemble.map(({ name }) =>
      run(
        name,
        `nft flush ruleset; nft 'table inet owner { chain input { type filter hook input priority 0; iif lo accept
          tcp dport ${ZK_CLIENT_PORT} ip saddr { ${clients.join(", ")} } accept; tcp dport ${ZK_CLIENT_PORT} reject; }; }'`,
      ),
    ),
  );

test("the migration is refused while the new hosts admit anyone, or the stranger", async () => {
  expect((await runPreview(buildArgs())).refused).toMatch(
    /zk-old1, zk-old2, zk-old3 limits .* zk-new1, zk-new2, zk-new3 admits anyone to port 2181 \(client\)\..*firewall-admits-more/s,
  );
  const stranger = scene.lab.host(STRANGER).spec.address;
  await restrictNewHosts([...allowed, stranger]);
  expect((await runPreview(buildArgs())).refused).toContain(`admits ${stranger} to port 2181`);
});

test("with the same allow-list on the new hosts, the migration forwards without a change to any firewall", async () => {
  await restrictNewHosts(allowed);
  const written = buildArgs();
  expect(await runPreview(written)).toMatchObject({ refused: "" });
  args = requireManagedTarget(await discoverMigrationArgs(written));
  await scene.installTarget(args.target);
  expect(await scene.migrate(args)).toMatchObject({ failed: "" });
  expect(await run("zk-old1", "cat /proc/sys/net/bridge/bridge-nf-call-iptables")).toBe("1");
  await expectAccessUnchanged();
});

test("the new servers name no znode in mntr, and have only their owner's rules left", async () => {
  const mntr = await run("zk-new1", `exec 3<>/dev/tcp/127.0.0.1/${ZK_CLIENT_PORT}; echo mntr >&3; cat <&3`);
  expect(mntr).toMatch(/^zk_cnt_updatelatency\t\d+$/m);
  expect(mntr).not.toContain("_per_namespace");
  expect(await run("zk-new1", "nft list tables")).toBe("table inet owner");
});

test("the forwarding survives a reload of the firewalls", async () => {
  await Promise.all([run("zk-old1", "ufw reload"), run("zk-old2", "firewall-cmd --reload")]);
  await expectAccessUnchanged();
});

test("after a reboot, the host forwards again and its container is reachable", async () => {
  await scene.lab.host("zk-old1").kill();
  await scene.lab.host("zk-old1").start();
  await expectAccessUnchanged();
});

test("the rollback keeps the client's session and writes, and restores the hosts", async () => {
  expect(await scene.destroy(args)).toMatchObject({ failed: "" });
  expect(await writer.end()).toMatchObject({ missing: [], lost: "" });
  await expectAccessUnchanged();
  expect(await describeNetworks()).toEqual(original);
  // Docker enables routing for its own sake.
  expect((await findForwardingLeftovers(scene.lab)).filter((line) => !/^zk-old1: \/proc/.test(line))).toEqual(
    [],
  );
});
