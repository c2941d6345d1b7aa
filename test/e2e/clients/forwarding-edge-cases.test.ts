/**
 * Conditions that could break port forwarding. Each must work, or be refused or reported. The hosts have no systemd, and each
 * test continues from the state that the previous test left.
 */
import { createDirectDialler } from "../../../core/host/direct";
import { formatStatusRows, observeStatus } from "../../../core/operations/migration/status";
import { OPEN_ACL } from "../../../core/zookeeper/protocol/client";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import type { Arguments } from "../../lab/arguments";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { SessionWriter } from "../../lab/load/session-writer";
import { queryServerMode } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { Scene } from "../direct/scene";
import { withZooKeeperSession, createZnodes } from "../direct/tree";
import { expectNoForwardingLeftovers } from "./forwarded";

/** The target inherits this limit, so one address must not get all of it. */
const MAX_CLIENT_CONNECTIONS = 20;

/** What Calico does with kube-proxy in IPVS mode: it owns the top twelve bits of the mark, and drops unknown values. */
const CALICO_RULES = `*filter
:node-in - [0:0]
:node-out - [0:0]
-A INPUT -j node-in
-A node-in -j MARK --set-xmark 0/0xfff00000
-A node-in -m mark ! --mark 0/0xfff00000 -j RETURN
-A OUTPUT -m mark ! --mark 0/0xfff00000 -j node-out
-A node-out -m mark ! --mark 0x100000/0xfff00000 -j DROP
COMMIT`;

/** Opens sessions until it is refused, prints their number, and keeps them alive in the background until /tmp/leak is removed. */
const LEAKING_CLIENT = `
import os, socket, struct, sys, time
held = []
try:
    while len(held) < 100:
        connection = socket.create_connection((sys.argv[1], ${ZK_CLIENT_PORT}))
        connection.sendall(struct.pack(">iiqiqi", 44, 0, 0, 40000, 0, 16) + bytes(16))
        if not connection.recv(100): break
        held.append(connection)
except OSError: pass
open("/tmp/leak", "w").close()
print(len(held), flush=True)
if os.fork(): sys.exit()
os.closerange(0, 3)
while os.path.exists("/tmp/leak"):
    for connection in held: connection.sendall(struct.pack(">iii", 8, -2, 11))
    time.sleep(0.2)`;

let scene: Scene;
beforeAll(async () => {
  const sourceSettings = [`maxClientCnxns=${MAX_CLIENT_CONNECTIONS}`];
  scene = await Scene.openWithoutTarget({ scenario: "zookeeper", metrics: false, sourceSettings });
  await scene.runOnHost("zk-old3", 'echo "$1" | xtables-nft-multi iptables-restore -n', CALICO_RULES);
});
afterAll(() => scene?.close());

function buildForwardingArgs(more: object = {}): Arguments {
  return scene.buildRawArgs((args) => Object.assign(args, { forwardClientPort: true }, more));
}

const getAddress = (name: string) => scene.lab.host(name).spec.address;
const getFloatingAddress = () => getAddress("zk-old1").replace(/\d+$/, "100");
const isServing = async (name: string) =>
  /leader|follower/.test(await queryServerMode(scene.lab.host(name).spec));
const readStatus = async () => observeStatus(await discoverMigrationArgs(buildForwardingArgs()));
const toWarning = (pattern: RegExp | string) => ({ level: "warning", text: expect.stringMatching(pattern) });

test("the preview refuses a firewall that rejects the proxy's connections, and its trial leaves nothing", async () => {
  await scene.runOnHost(
    "zk-old2",
    "nft 'table ip egress { chain output { type filter hook output priority 0; meta skuid nobody reject; }; }'",
  );
  const { refused } = await runPreview(buildForwardingArgs()).finally(() =>
    scene.runOnHost("zk-old2", "nft delete table ip egress"),
  );
  expect(refused).toMatch(/^zk-old2: [^\n]*\[forwarding-blocked\]$/);
  await expectNoForwardingLeftovers(scene);
});

test("an ip: ACL that is newer than the last snapshot is refused before the pause", async () => {
  const client = await connectZooKeeper({
    host: createDirectDialler(getAddress("zk-old1")),
    port: ZK_CLIENT_PORT,
  });
  await client.create("/by-address", null, {
    acl: [...OPEN_ACL, { perms: 31, scheme: "ip", id: "192.0.2.7" }],
  });
  const args = await discoverMigrationArgs(buildForwardingArgs());
  await scene.installTarget(args.target);
  const { failed, output } = await scene.up(args);
  expect(failed).toMatch(/\/by-address.*\[forwarding-ip-acl\]/);
  expect(output).not.toContain("freeze the");
  await client.delete("/by-address");
  await client.close();
});

describe("a migration", () => {
  let writer: SessionWriter;

  test("warns of a reboot and of a floating address, and forwards every address, also on the Calico node", async () => {
    writer = await SessionWriter.start(scene.lab.inventory.old);
    await scene.runOnHost("zk-old1", `ip address add ${getFloatingAddress()}/24 dev eth0`);
    await withZooKeeperSession(`${getFloatingAddress()}:${ZK_CLIENT_PORT}`, async () => {
      const { summary } = await runPreview(buildForwardingArgs());
      for (const word of ["systemd", getFloatingAddress(), "target.zooCfg.maxClientCnxns"])
        expect(summary).toContain(word);
      expect((await scene.up(await discoverMigrationArgs(buildForwardingArgs()))).failed).toBe("");
    });
    const { findings, servers } = await readStatus();
    expect([findings, Object.values(servers.source ?? {})]).toEqual([[], ["stopped", "stopped", "stopped"]]);
  });

  test("a client that leaks connections locks nobody out, and status names it once", async () => {
    const leaker = getAddress("zk-new3");
    const held = Number(
      await scene.runOnHost("zk-new3", 'python3 -c "$1" "$2"', LEAKING_CLIENT, getAddress("zk-old2")),
    );
    expect(held).toBe(MAX_CLIENT_CONNECTIONS / 2);
    await createZnodes(`${getAddress("zk-old2")}:${ZK_CLIENT_PORT}`, "/beside-the-leak", 1);
    const status = await readStatus();
    expect(status.findings).toMatchObject([toWarning(`^zk-old2: ${leaker} .*maxClientCnxns`)]);
    expect(
      formatStatusRows(status).filter(([label, text]) => label === "Forwarded" && text.startsWith(leaker)),
    ).toEqual([["Forwarded", expect.stringContaining(`${held} connections`)]]);
    await scene.runOnHost("zk-new3", "rm /tmp/leak");
  });

  test("status reports a floating address that is withdrawn", async () => {
    const change = (verb: string, host: string) =>
      scene.runOnHost(host, `ip address ${verb} ${getFloatingAddress()}/24 dev eth0`);
    await change("delete", "zk-old1");
    const { findings } = await readStatus().finally(() => change("add", "zk-old1"));
    expect(findings).toContainEqual(toWarning(getFloatingAddress()));
  });

  test("status reports forwarding that a reboot has removed, and up restores it", async () => {
    await scene.lab.host("zk-old3").kill();
    await scene.lab.host("zk-old3").start();
    await pollUntil(
      "its server has exited",
      async () => (await scene.runOnHost("zk-old3", "pgrep -x java || true")) || undefined,
    );
    expect((await readStatus()).findings).toMatchObject([toWarning(/^zk-old3: .*pulumi up/)]);
    expect((await scene.up(await discoverMigrationArgs(buildForwardingArgs()))).failed).toBe("");
    expect(await isServing("zk-old3")).toBe(true);
  });

  test("while a target server is down, its forwarded address closes connections and clients use the others", async () => {
    const args = await discoverMigrationArgs(buildForwardingArgs());
    await scene.runOnHost("zk-new2", formatServiceCommand(args.target, "stop"));
    await pollUntil("zk-old1 answers", async () => ((await isServing("zk-old1")) ? undefined : "not yet"));
    expect(await isServing("zk-old2")).toBe(false);
    await createZnodes(scene.lab.inventory.old, "/meanwhile", 3);
    expect(await writer.end()).toMatchObject({ missing: [], lost: "" });
  });

  test("a rollback by snapshot leaves no rule behind", async () => {
    expect(
      (await scene.destroy(await discoverMigrationArgs(buildForwardingArgs({ strategy: "snapshot" }))))
        .failed,
    ).toBe("");
    await expectNoForwardingLeftovers(scene);
    await withZooKeeperSession(scene.lab.inventory.old, async (session) =>
      expect(await session.children("/meanwhile")).toHaveLength(3),
    );
  });
});
