/**
 * Moves clients by changing DNS records, in both directions. Each old host has three names, so that no place can hide a
 * mistake in another: one for SSH, one as its `address`, and one in the `server.N` lines. Each test continues from the state
 * that the previous test left.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { MigrationStatus } from "../../../core/operations/migration/status/result";
import { FORWARDED_CLIENT_MEMORY_MS, ZK_CLIENT_PORT, type HostSpec } from "../../lab/layout";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";
import { DnsServer } from "./dns-server";
import { Witness } from "./real-clients";

const stage = useStage({ scenario: "apps", znodes: 100 });
const OLD_NAMES = ["ssh", "zk", "peer"];

let dns: DnsServer;
let byName: Witness;
let byAddress: Witness;

beforeAll(async () => {
  dns = await DnsServer.start(stage);
  await pointNames(OLD_NAMES, stage.old);
  await pointNames(["new"], stage.new);
  const { home } = stage.lab.inventory.source;
  for (const [index, { name }] of stage.old.entries()) {
    const edits = stage.old.map(
      ({ address }, peer) => `s/=${address}:/=${peer === index ? "0.0.0.0" : toName("peer", peer)}:/`,
    );
    await runOnHost(name, `sed -i '${edits.join(";")}' ${home}/conf/zoo.cfg`);
    await runOnHost(name, `${home}/bin/zkServer.sh restart >/dev/null 2>&1`);
    await waitForLabQuorum(stage.old);
  }
  const names = stage.old.map((_, index) => `${toName("zk", index)}:${ZK_CLIENT_PORT}`);
  byName = await Witness.startKazoo(stage, names.join(), "app1");
  byAddress = await Witness.startKazoo(stage, stage.lab.inventory.old, "app2");
});
afterAll(() => {
  for (const witness of [byName, byAddress]) witness?.kill();
  dns?.stop();
});

const toName = (kind: string, index: number) => `${kind}${index + 1}.example.test`;
const getAddress = (name: string) => stage.lab.host(name).spec.address;
const runOnHost = (name: string, text: string) =>
  runOrThrow(stage.lab.host(name).buildNsenterCommand(["sh", "-c", text]));
const readStatus = async () => JSON.parse((await stage.runCli("status", "--json")).stdout) as MigrationStatus;

function pointNames(kinds: readonly string[], hosts: readonly HostSpec[]): Promise<void> {
  const records = kinds.flatMap((kind) =>
    hosts.map(({ address }, index) => [toName(kind, index), address] as const),
  );
  return dns.setRecords(Object.fromEntries(records));
}

/** @param changeOldConnection returns further settings for the connection to an old host */
function configure(settings: object, changeOldConnection = (_index: number) => ({})): void {
  stage.configure(
    (config) => {
      const listHosts = (side: string) =>
        Object.values((config[side] as { hosts: Record<string, { connection: object }> }).hosts);
      for (const [index, host] of listHosts("source").entries())
        Object.assign(host, {
          address: toName("zk", index),
          connection: { ...host.connection, host: toName("ssh", index), ...changeOldConnection(index) },
        });
      for (const [index, host] of listHosts("target").entries())
        Object.assign(host, { connection: { ...host.connection, host: toName("new", index) } });
      Object.assign(config, settings);
    },
    { rehearses: false },
  );
}

test("after the records have changed, status still reaches the old hosts, and says what a rollback needs", async () => {
  configure({ active: "target" });
  expectSuccess(await stage.pulumi.up());
  await pointNames(OLD_NAMES, stage.new);

  const { level, servers, movedNames, findings } = await readStatus();
  expect([level, Object.values(servers.source ?? {})]).toEqual([
    "warning",
    ["stopped", "stopped", "stopped"],
  ]);
  for (const kind of OLD_NAMES)
    expect(movedNames).toContainEqual({
      name: toName(kind, 0),
      recorded: [getAddress("zk-old1")],
      current: [getAddress("zk-new1")],
    });
  expect(findings).toMatchObject([
    { text: expect.stringMatching(/^zk-old1, zk-old2, zk-old3: .*\[peer-name-moved]$/) },
  ]);
});

test("finalizing is refused and names reconnect, which lists only the client that cannot follow the records", async () => {
  configure({ finalized: true });
  expect(expectRefusal(await stage.pulumi.preview())).toMatch(
    /pulumi-zookeeper reconnect.*\[old-addresses-in-use]/,
  );

  const { code, stdout } = await stage.runCli("reconnect");
  expect([code, stdout.match(/(?<=^Came back +)[\d.]+/gm)]).toEqual([1, [getAddress("app2")]]);
  await byAddress.expectNoFaults("end");
});

test("the rollback is refused until the printed lines are in /etc/hosts, and the client then follows the records back", async () => {
  configure({ active: "source" });
  const refusal = expectRefusal(await stage.pulumi.preview());
  const lines = new Set(refusal.match(/(?<=")[\d.]+ peer\d\.example\.test(?=")/g));
  expect(lines.size).toBe(3);
  for (const { name } of stage.old)
    for (const line of lines) await runOnHost(name, `echo ${line} >>/etc/hosts`);
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the source is active/);
  expect((await readStatus()).forwarded).toContainEqual(
    expect.objectContaining({ address: getAddress("app1"), isConnected: true }),
  );

  await pointNames(OLD_NAMES, stage.old);
  expect(await stage.runCli("reconnect")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("closed 1 connection"),
  });
});

test("a migration is refused while the new servers' own names lead to the old hosts", async () => {
  await pointNames(["new"], stage.old);
  configure({ active: "target" });
  expect(expectRefusal(await stage.pulumi.preview())).toMatch(
    /zk-new1, zk-new2, zk-new3: .*\[peer-name-moved]/,
  );
  await pointNames(["new"], stage.new);
});

test("after a second migration and the change of the records, no client comes back through an old address", async () => {
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  await pointNames(OLD_NAMES, stage.new);
  expect(await stage.runCli("reconnect")).toMatchObject({ code: 0 });
});

// This runs during the minute for which finalizing has to wait anyway.
test("the new hosts' keys do not make them the old hosts", async () => {
  configure({}, (index) => ({ hostKey: stage.lab.inventory.hosts[`zk-new${index + 1}`]!.hostKey }));
  const output = expectRefusal(await stage.pulumi.preview());
  expect(output).toContain(`${getAddress("zk-old1")} shows`);
  expect(output).not.toContain("source-serves-again");
});

test("the second migration is finalized, and the client has kept its session and every write", async () => {
  configure({ active: "target" });
  const findForwardedClient = async () => {
    const client = (await readStatus()).forwarded?.find(({ isCurrent }) => isCurrent);
    // Each status costs seconds of CPU time.
    if (client) await sleep(FORWARDED_CLIENT_MEMORY_MS / 12);
    return client?.through;
  };
  await pollUntil("nobody has been forwarded for a minute", findForwardedClient, 180_000);

  configure({ finalized: true });
  expectSuccess(await stage.pulumi.up());
  const { level, finalized, movedNames } = await readStatus();
  expect([level, finalized, movedNames]).toEqual(["ok", true, undefined]);
  await byName.expectNoFaults("end");
});
