/**
 * Installs, migrates and rolls back with the default settings on hosts that all resemble CentOS 7. Each test continues
 * from the state that the previous test left.
 */
import { join } from "node:path";
import { testForwarding } from "../../contract/forwarding-suite";
import { NFTABLES } from "../../contract/namespace-host";
import { findForwardingLeftovers } from "../../lab/forwarding";
import { getCheckoutDir } from "../../lab/layout";
import { SessionWriter } from "../../lab/load/session-writer";
import { WHOLE_HOST_SYNCS } from "../../lab/old-host";
import { queryServerMode } from "../../lab/old-zookeeper";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

describe("on hosts like CentOS 7", () => {
  const stage = useStage({ scenario: "zookeeper", systemd: true, oldHosts: true });
  let writer: SessionWriter;

  const listWholeHostSyncs = (hosts: readonly { name: string }[]) =>
    Promise.all(
      hosts.map(async ({ name }) => (await stage.lab.host(name).exec(["cat", WHOLE_HOST_SYNCS])).stdout),
    );

  test("a client that knows only the old addresses is forwarded with iptables, and listed", async () => {
    writer = await SessionWriter.start(stage.lab.inventory.old);
    const preview = expectSuccess(await stage.pulumi.preview());
    expect(preview).toMatch(/Forwarding +the old hosts forward their client port until finalized/);
    expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
    expect(await stage.runCli("status")).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/Forwarded +[\d.]+ through zk-old\d, session 0x/),
    });
  });

  test("only the installation has flushed a whole host", async () => {
    expect(await listWholeHostSyncs(stage.old)).toEqual(["", "", ""]);
    expect(await listWholeHostSyncs(stage.new)).toEqual(["sync \n", "sync \n", "sync \n"]);
  });

  test("an old host forwards again after a power cut", async () => {
    const host = stage.lab.host("zk-old2");
    await host.kill();
    await host.start();
    await pollUntil("it forwards", async () => {
      const mode = await queryServerMode(host.spec);
      return /leader|follower/.test(mode) ? undefined : mode;
    });
  });

  test("the rollback keeps the client's session and writes, and leaves nothing behind", async () => {
    expectSuccess(await stage.pulumi.destroy());
    expect(await writer.end()).toMatchObject({ missing: [], lost: "" });
    expect(await listWholeHostSyncs(stage.old)).toEqual(["", "", ""]);
    expect(await findForwardingLeftovers(stage.lab)).toEqual([]);
  });
});

describe("forwarding with nftables 0.9.8", () =>
  testForwarding(async () => {
    const output = await runOrThrow([process.execPath, join(getCheckoutDir(), "scripts/old-nftables.mjs")]);
    const usr = join(output.trim().split("\n").at(-1)!, "usr");
    return { ...NFTABLES, programs: { nft: join(usr, "sbin/nft") }, usr };
  }));
