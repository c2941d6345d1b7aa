/**
 * Conditions that could break port forwarding. Each must work or be refused in the preview. The hosts have no systemd.
 */
import { createDirectDialler } from "../../../core/host/direct";
import { observeStatus } from "../../../core/operations/migration/status";
import { OPEN_ACL } from "../../../core/zookeeper/protocol/client";
import { connectZooKeeper } from "../../../core/zookeeper/protocol/client/connect";
import { formatServiceCommand } from "../../../core/zookeeper/server/build-ensemble";
import type { Arguments } from "../../lab/arguments";
import { ZK_CLIENT_PORT } from "../../lab/layout";
import { SessionWriter } from "../../lab/load/session-writer";
import { queryServerMode } from "../../lab/old-zookeeper";
import { pollUntil } from "../../lab/wait";
import { expectNoForwardingLeftovers, listForwardedClients } from "../clients/forwarded";
import { discoverMigrationArgs, runPreview } from "../direct/discovered";
import { withFailingFirewallTools } from "../direct/faults";
import { Scene } from "../direct/scene";
import { withZooKeeperSession, createZnodes } from "../direct/tree";
import { openHost } from "../../../core/host/ssh";
import {
  beginForwarding,
  removeForwarding,
  stopForwarding,
} from "../../../core/zookeeper/server/forwarding-rules";

let scene: Scene;
beforeAll(async () => {
  scene = await Scene.openWithoutTarget({ scenario: "apps", metrics: false });
});
afterAll(() => scene?.close());

function buildForwardingArgs(more: object = {}, target: object = {}): Arguments {
  return scene.buildRawArgs((args) => {
    Object.assign(args, { forwardClientPort: true }, more);
    Object.assign(args.target, target);
  });
}

const getPreviewRefusalText = async (wanted = buildForwardingArgs()) => (await runPreview(wanted)).refused;
const getAddress = (name: string) => scene.lab.host(name).spec.address;
const isServing = async (name: string) =>
  /leader|follower/.test(await queryServerMode(scene.lab.host(name).spec));
const waitUntilServing = (name: string) =>
  pollUntil(`${name} answers`, async () => ((await isServing(name)) ? undefined : "not yet"));

describe("the preview refuses", () => {
  afterEach(() => expectNoForwardingLeftovers(scene));

  test("a move by snapshot", async () => {
    expect(await getPreviewRefusalText(buildForwardingArgs({ strategy: "snapshot" }))).toContain(
      "[forwarding-needs-live]",
    );
  });

  test("more connections than the new servers take from one address", () =>
    withZooKeeperSession(scene.lab.inventory.old, async () => {
      expect(
        await getPreviewRefusalText(buildForwardingArgs({}, { zooCfg: { maxClientCnxns: "1" } })),
      ).toContain("[forwarding-too-many-connections]");
    }));

  test("a firewall that rejects the proxy's connections", async () => {
    await scene.runOnHost(
      "zk-old2",
      "nft 'table ip egress { chain output { type filter hook output priority 0; meta skuid nobody reject; }; }'",
    );
    const refused = await getPreviewRefusalText().finally(() =>
      scene.runOnHost("zk-old2", "nft delete table ip egress"),
    );
    expect(refused).toMatch(/^zk-old2: [^\n]*\[forwarding-blocked\]$/);
  });

  test("a host without a working firewall tool", async () => {
    expect(await withFailingFirewallTools(scene.lab.host("zk-old3"), getPreviewRefusalText)).toMatch(
      /zk-old3: .*\[forwarding-not-possible\]/,
    );
  });
});

test("the forwarding trial works despite a table that a killed rollback left behind", async () => {
  const host = await openHost(
    "zk-old1",
    (await discoverMigrationArgs(buildForwardingArgs())).source.hosts["zk-old1"]!,
  );
  const pairs = [[ZK_CLIENT_PORT, ZK_CLIENT_PORT]] as const;
  const left = { host, port: ZK_CLIENT_PORT, toAddress: getAddress("zk-new1"), pairs };
  await beginForwarding(left);
  await stopForwarding(left);
  const refused = await getPreviewRefusalText();
  await removeForwarding(left).finally(() => host.close());
  expect(refused).toBe("");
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
  expect(failed).toMatch(/ip: ACL, for example \/by-address.*\[forwarding-ip-acl\]/);
  expect(output).not.toContain("freeze the");
  await client.delete("/by-address");
  await client.close();
});

describe("after the move", () => {
  let writer: SessionWriter;

  test("the preview has warned of a reboot, and a client keeps its session", async () => {
    writer = await SessionWriter.start(scene.lab.inventory.old);
    expect((await runPreview(buildForwardingArgs())).summary).toContain(
      "without systemd, a reboot of zk-old1, zk-old2, zk-old3",
    );
    expect((await scene.up(await discoverMigrationArgs(buildForwardingArgs()))).failed).toBe("");
  });

  test("status does not mistake forwarded servers for the source, or four-letter words for clients", async () => {
    const args = await discoverMigrationArgs(buildForwardingArgs());
    await scene.runOnHost(
      "app2",
      `bash -c 'exec 3<>/dev/tcp/${getAddress("zk-old1")}/2181; echo srvr >&3; grep Mode <&3'`,
    );
    const { level, servers } = await observeStatus(args);
    expect([level, Object.values(servers.source ?? {})]).toEqual(["ok", ["stopped", "stopped", "stopped"]]);
    expect((await listForwardedClients(args)).map(({ address }) => address)).not.toContain(
      getAddress("app2"),
    );
  });

  test("forwardClientPort cannot be changed", async () => {
    expect(await getPreviewRefusalText(buildForwardingArgs({ forwardClientPort: false }))).toContain(
      "[forwarding-changed]",
    );
  });

  test("the keeper process restores flushed rules", async () => {
    await scene.runOnHost("zk-old1", "nft flush ruleset");
    await waitUntilServing("zk-old1");
  });

  test("status reports forwarding that a reboot has removed, and up restores it", async () => {
    await scene.lab.host("zk-old3").kill();
    await scene.lab.host("zk-old3").start();
    await pollUntil(
      "its server has exited",
      async () => (await scene.runOnHost("zk-old3", "pgrep -x java || true")) || undefined,
    );
    const args = await discoverMigrationArgs(buildForwardingArgs());
    expect((await observeStatus(args)).findings).toMatchObject([
      { level: "warning", text: expect.stringMatching(/^zk-old3: .*pulumi up/) },
    ]);
    expect((await scene.up(args)).failed).toBe("");
    expect(await isServing("zk-old3")).toBe(true);
  });

  test("while a target server is down, its forwarded address closes connections and clients use the others", async () => {
    const args = await discoverMigrationArgs(buildForwardingArgs());
    await scene.runOnHost("zk-new2", formatServiceCommand(args.target, "stop"));
    await waitUntilServing("zk-old1");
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
