/**
 * Migrates on hosts like those of a cloud with Ubuntu 26.04: with uutils and sudo-rs, a data disk that appears late, and client
 * addresses that move between hosts. Each test continues from the state that the previous test left.
 */
import { getClientKeyFile, PLAIN_USER } from "../../lab/disk";
import { BRIDGE, ZK_CLIENT_PORT, ZK_DATA_DIR, type HostSpec } from "../../lab/layout";
import { SessionWriter, type SessionWriteResult } from "../../lab/load/session-writer";
import { waitForLabQuorum } from "../../lab/old-zookeeper";
import { runOrThrow } from "../../lab/shell";
import { pollUntil } from "../../lab/wait";
import { readChildren } from "../direct/tree";
import { expectRefusal, expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

const PASSWORD = "correct horse battery";
const stage = useStage({ scenario: "zookeeper", layout: "unit", rustTools: true, znodes: 50 });

const runOnHost = (name: string, text: string) =>
  runOrThrow(stage.lab.host(name).buildNsenterCommand(["sh", "-ec", text]));
const getMovableAddress = (name: string) => stage.old[0]!.address.replace(/\d+$/, `10${name.at(-1)}`);

async function moveAddresses(from: readonly HostSpec[], to: readonly HostSpec[]): Promise<void> {
  for (const { name } of from)
    await runOnHost(name, `ip address delete ${getMovableAddress(name)}/32 dev eth0`);
  for (const { name } of to) await runOnHost(name, `ip address add ${getMovableAddress(name)}/32 dev eth0`);
  for (const { name } of stage.lab.specs) await runOnHost(name, "ip neighbour flush dev eth0");
  await runOrThrow(["ip", "neighbour", "flush", "dev", BRIDGE]);
}

function configure(settings: object): void {
  stage.configure((config) => {
    const listHosts = (side: string) =>
      Object.entries((config[side] as { hosts: Record<string, object> }).hosts);
    for (const [name, host] of listHosts("source")) Object.assign(host, { address: getMovableAddress(name) });
    for (const [, host] of [...listHosts("source"), ...listHosts("target")])
      Object.assign(host, { sudo: true });
    const ssh = { user: PLAIN_USER, privateKeyFile: getClientKeyFile(PLAIN_USER) };
    Object.assign(config, { ssh, sudoPassword: PASSWORD }, settings);
  });
}

/** What the writers of all moves so far have had acknowledged. */
const acknowledged: SessionWriteResult["written"][] = [];

/** Reads at the ensemble's own addresses, because a writer that was never moved would find its writes where it left them. */
async function expectEveryWriteOn(side: "old" | "new"): Promise<void> {
  for (const { parent, names } of acknowledged) {
    const existing = new Set(await readChildren(stage.lab.inventory[side], parent));
    expect(names).not.toEqual([]);
    expect(names.filter((name) => !existing.has(name))).toEqual([]);
  }
}

/** Each move gets a new session, because the faults between them can outlast one, and an expired session checks no write. */
async function expectMoveKeepsWrites(active: "source" | "target"): Promise<void> {
  const writer = await SessionWriter.start(
    stage.old.map(({ name }) => `${getMovableAddress(name)}:${ZK_CLIENT_PORT}`).join(),
    // A faster writer would take processor time from the hosts' scripts, which are the subject here.
    { pauseMs: 100 },
  );
  configure({ active });
  expect(expectSuccess(await stage.pulumi.up())).toMatch(new RegExp(`DONE +the ${active} is active`));
  const { written, missing, lost } = await writer.end();
  expect({ missing, lost }).toEqual({ missing: [], lost: "" });
  acknowledged.push(written);
  await expectEveryWriteOn(active === "source" ? "old" : "new");
}

beforeAll(async () => {
  await moveAddresses([], stage.old);
  for (const name of ["zk-old2", "zk-new2"])
    await runOnHost(
      name,
      `sed -i s/NOPASSWD:// /etc/sudoers.d/${PLAIN_USER}; echo '${PLAIN_USER}:${PASSWORD}' | chpasswd -c SHA512`,
    );
  await runOnHost(
    "zk-old1",
    `mkdir -p /opt/conda/bin; ln -s "$(readlink -f /usr/bin/python3)" /opt/conda/bin/python3; rm /usr/bin/python3
    sed -i 's,secure_path=",&/opt/conda/bin:,' /etc/sudoers`,
  );
  expect(await runOnHost("zk-new1", "dd --version; sudo --version 2>&1")).toMatch(/uutils.*sudo-rs/s);
});

test("the migration succeeds, and leaves its journal on every host", async () => {
  await expectMoveKeepsWrites("target");
  for (const { name } of stage.lab.specs)
    expect(await runOnHost(name, "cat /var/lib/pulumi-zookeeper/migration-*/journal.jsonl")).toContain(
      '"commit"',
    );
});

test("the forwarding returns after a reboot, although Python is only on the login's PATH", async () => {
  await stage.lab.host("zk-old1").kill();
  await stage.lab.host("zk-old1").start();
  await waitForLabQuorum(stage.old);
  expect(await runOnHost("zk-old1", "pgrep -af 'forwarding-prox[y]'")).toContain("/opt/conda/bin/python3");
});

test("a new server outlasts systemd's usual start limit, and joins once its data disk appears", async () => {
  await runOnHost("zk-new1", `systemctl stop zookeeper; mount -t tmpfs -o mode=755 bare ${ZK_DATA_DIR}`);
  await runOnHost("zk-new1", "for _ in $(seq 6); do systemctl restart zookeeper; done");
  await pollUntil("the server has exited", async () => {
    const state = await runOnHost("zk-new1", "systemctl show -p SubState zookeeper");
    return state.includes("auto-restart") ? undefined : state;
  });
  await runOnHost("zk-new1", `umount -l ${ZK_DATA_DIR}`);
  await waitForLabQuorum(stage.new);
});

test("once the old addresses have moved to the new hosts, status and the rollback say which to move back", async () => {
  await moveAddresses(stage.old, stage.new);
  const advice = `remove ${getMovableAddress("zk-old2")} from zk-new2, and move it back to zk-old2`;
  const status = JSON.parse((await stage.runCli("status", "--rollback", "--json")).stdout) as object;
  expect(status).toMatchObject({ serving: "target", rollback: { state: "refused" } });
  expect(JSON.stringify(status)).toContain(advice);
  configure({ active: "source" });
  expect(expectRefusal(await stage.pulumi.preview())).toContain(advice);
});

test("with the addresses back, the rollback keeps every write", async () => {
  await moveAddresses(stage.new, stage.old);
  await expectMoveKeepsWrites("source");
});

test("a second migration is finalized after the addresses have moved, and most old hosts were reinstalled", async () => {
  // The first migration has shown the rehearsal on these hosts.
  const options = { rehearseRollback: false };
  configure({ active: "target", options });
  expectSuccess(await stage.pulumi.up());
  await moveAddresses(stage.old, stage.new);
  for (const name of ["zk-old2", "zk-old3"])
    await runOnHost(name, "rm -rf /etc/systemd/system/zk.service /opt/zookeeper*; systemctl daemon-reload");
  configure({ finalized: true, options });
  expectSuccess(await stage.pulumi.up());
  await waitForLabQuorum(stage.new.map((spec) => ({ ...spec, address: getMovableAddress(spec.name) })));
});
