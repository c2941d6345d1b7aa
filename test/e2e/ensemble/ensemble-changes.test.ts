/**
 * The life of an ensemble after its migration, with the old host switched off: a setting, an upgrade, more members and
 * fewer members. One client keeps its session and an ephemeral znode throughout.
 */
import { formatLabConnectString, getLabJvmFlags } from "../../lab/layout";
import { SessionWriter } from "../../lab/load/session-writer";
import { expectSuccess } from "../harness/expect";
import { buildHostsArg, getReleaseArgs, NEWEST_VERSION, queryMembers } from "../harness/members";
import { useStage } from "../harness/stage";

const stage = useStage({ scenario: "spares", systemd: true, znodes: 200 });

let members = ["zk-new1", "zk-new2", "zk-new3"];
const changes: Record<string, unknown> = {};
let witness: SessionWriter | undefined;

afterAll(() => witness?.end());

test("after finalizing, the stack needs only its target", async () => {
  expectSuccess(await stage.pulumi.up());
  stage.configure((config) => Object.assign(config, { finalized: true }));
  expectSuccess(await stage.pulumi.up());
  for (const { name } of stage.old) await stage.lab.host(name).kill();
  witness = await SessionWriter.start(stage.lab.inventory.new, { keep: 5000 });
});

test("a change of the heap takes one election", async () => {
  changes["jvm"] = { initialHeap: "128m", maxHeap: "512m", flags: getLabJvmFlags("target") };
  const leader = await findLeader();
  configureTarget();
  const output = expectSuccess(await stage.pulumi.preview());
  expect(output).toMatch(/\+export SERVER_JVMFLAGS=.*-Xmx512m/);
  expect(output).toMatch(new RegExp(`Restart .*, then ${leader.name} \\(leader\\)`));
  const { elections } = await measure("heap", applyChanges);
  expect(elections).toBe(1);
});

test("an upgrade takes one election, and keeps the previous release", async () => {
  Object.assign(changes, await getReleaseArgs(NEWEST_VERSION));
  const { elections } = await measure(`upgrade to ${NEWEST_VERSION}`, applyChanges);
  await expectAllServe(NEWEST_VERSION);
  const { stdout } = await stage.lab
    .host("zk-new1")
    .exec(["sh", "-c", "cd /opt/zookeeper && ls -d apache-*/conf/zoo.cfg*"]);
  expect(stdout.trim().split("\n")).toEqual([
    "apache-zookeeper-3.7.1-bin/conf/zoo.cfg.inactive",
    `apache-zookeeper-${NEWEST_VERSION}-bin/conf/zoo.cfg`,
  ]);
  expect(elections).toBe(1);
});

test("growing from 3 to 5 takes one election for each member", async () => {
  const { elections } = await measure("grow to 5", () => applyChanges([...members, "app1", "app2"]));
  await expectAllServe(NEWEST_VERSION);
  expect(await readServerIds()).toEqual({ "zk-new1": 1, "zk-new2": 2, "zk-new3": 3, app1: 4, app2: 5 });
  expect(elections).toBe(2);
});

test("shrinking to 3 disables the removed members", async () => {
  const removed = members.slice(3);
  const { elections } = await measure("shrink to 3", () => applyChanges(members.slice(0, 3)));
  await expectAllServe(NEWEST_VERSION);
  const script = `/opt/zookeeper/apache-zookeeper-${NEWEST_VERSION}-bin/bin/zkServer.sh`;
  for (const name of removed) {
    const start = ["timeout", "60", "runuser", "-u", "zookeeper", "--", script, "start-foreground"];
    expect([0, 124]).not.toContain((await stage.lab.host(name).exec(start)).code);
  }
  // If the first round elects the member that the second removes, that member must hand over the leadership.
  expect([2, 3]).toContain(elections);
});

test("status reports a healthy ensemble", async () => {
  const { code, stdout } = await stage.runCli("status");
  expect([code, stdout]).toEqual([
    0,
    expect.stringMatching(/Quorum +3 of 3 members serve.*zk-new3 \w+, 3.9.\d+, lag \d+/s),
  ]);
});

test("nothing was lost, and the session has survived", async () => {
  const result = await witness?.end();
  witness = undefined;
  expect(result).toMatchObject({ missing: [], lost: "" });
});

function configureTarget(): void {
  const { ssh, target } = stage.buildConfig();
  stage.pulumi.configure({
    ssh,
    target: { ...(target as object), ...changes, hosts: buildHostsArg(stage.lab, members) },
  });
}

/** @returns the output of `pulumi up` */
async function applyChanges(wanted = members): Promise<string> {
  members = wanted;
  configureTarget();
  return expectSuccess(await stage.pulumi.up());
}

/** Runs a change under a client of its own, and prints that client's longest wait. */
async function measure(title: string, change: () => Promise<string>) {
  const before = await findLeader();
  const writer = await SessionWriter.start(getConnectString(), { keep: 5000 });
  const output = await change().catch(async (error: unknown) => {
    await writer.end();
    throw error;
  });
  const { longestGapMs, missing, lost } = await writer.end();
  const elections = (await findLeader()).epoch - before.epoch;
  console.log(`${title}: longest wait ${longestGapMs} ms, elections: ${elections}`);
  expect({ missing, lost }).toEqual({ missing: [], lost: "" });
  return { output, elections };
}

function getConnectString(): string {
  return formatLabConnectString(members.map((name) => stage.lab.host(name).spec));
}

async function findLeader() {
  const leader = (await queryMembers(stage.lab, members)).find(({ mode }) => mode === "leader");
  if (!leader) throw new Error("no leader");
  return leader;
}

async function expectAllServe(version: string): Promise<void> {
  expect((await queryMembers(stage.lab, members)).map((member) => member.version)).toEqual(
    members.map(() => version),
  );
}

async function readServerIds(): Promise<Record<string, number>> {
  const ids = members.map(async (name) => {
    const { stdout } = await stage.lab.host(name).exec(["cat", "/opt/zookeeper/data/myid"]);
    return [name, Number(stdout)] as const;
  });
  return Object.fromEntries(await Promise.all(ids));
}
