/**
 * Tests that the preview changes nothing and reports what matters, and that `up` then does exactly what was reviewed.
 */
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { OpCode } from "../../core/zookeeper/protocol/files/txn-types";
import { METRIKA_XML, query, untilWritable } from "../lab/clickhouse";
import { BRIDGE_ADDRESS, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../lab/layout";
import { modeOf, untilQuorum } from "../lab/old-zookeeper";
import { openZooKeeper } from "../lab/zookeeper-session";
import { changesOf, disksOf, settledDisks, transactionsOn } from "./harness/disks";
import { ended, refused } from "./harness/expect";
import { useStage } from "./harness/stage";

const stage = useStage({ znodes: 1_000 });
const planFile = join(tmpdir(), `journey-plan-${process.pid}.json`);
beforeEach(() => stage.configure());
afterAll(() => rm(planFile, { force: true }));
/**
 * Paths that change regardless of the preview. ClickHouse's background clean-up writes to the source's transaction
 * logs.
 */
const LOGS_OF_OTHERS = [`${ZK_DATA_LOG_DIR}/version-2`];
/** ClickHouse logs each query in a table, so that table's directory is ignored too. */
beforeAll(async () => {
  for (const host of stage.clickhouse) {
    await query(host, "SYSTEM FLUSH LOGS");
    const folder = await query(host, "SELECT data_paths[1] FROM system.tables WHERE name = 'query_log'");
    LOGS_OF_OTHERS.push(folder.replace(/\/$/, ""));
  }
});

test("a preview says what will be done, and changes nothing on any host", async () => {
  const secret = "never-to-be-seen-1f6b";
  stage.configure((config) => {
    config.sshPassword = secret;
    config.options["acceptForeignClients"] = true;
  });
  const modes = await Promise.all(stage.old.map(modeOf));
  const leader = stage.old[modes.indexOf("leader")]?.name ?? "no leader";
  const stranger = await openZooKeeper(stage.lab.inventory.old);
  const [before, logged] = [await settledDisks(stage.lab.specs, LOGS_OF_OTHERS), await transactions()];
  const preview = await stage.pulumi.preview();
  const after = disksOf(stage.lab.specs, LOGS_OF_OTHERS);
  expect(changesOf(before, after)).toEqual([]);
  // Other clients may write in their existing sessions, but the preview must not have opened a session.
  for (const [at, since] of (await transactions()).entries()) {
    expect(since.slice(logged[at]?.length).filter(({ type }) => type === OpCode.createSession)).toEqual([]);
  }
  await stranger.close();
  const text = ended(preview);

  console.log(text);
  const review = text.slice(text.indexOf("Diagnostics:"), text.indexOf("Outputs:"));
  expect(review.trim().split("\n").length).toBeLessThanOrEqual(25);
  expect(review).toMatch(new RegExp(`3\\.4\\.14 .*${leader} \\(leader\\).* → 3\\.7\\.1`));
  expect(review).toMatch(/under 2 000 znodes/);
  expect(review).toContain(`${BRIDGE_ADDRESS}: NOT a consumer: will be cut off, as accepted`);
  expect(review).toMatch(/Inherited .*maxClientCnxns=1000/);
  expect(review).toMatch(/WRITES PAUSE +about \d+ s, whatever the data; .*, from step \d+ to step \d+/);

  const plan = await stage.plan();
  expect(plan).toMatch(new RegExp(`\\d  ${leader} +stop \\(leader\\)`));
  expect(plan).toContain("after this step, rolling back means copying the data back");
  for (const { address } of stage.old) expect(plan).toMatch(new RegExp(`- +<host>${address}</host>`));
  for (const { address } of stage.new) expect(plan).toMatch(new RegExp(`\\+ +<host>${address}</host>`));
  for (const shown of [text, plan]) {
    expect(shown).not.toContain(secret);
    expect(shown).not.toContain("PRIVATE KEY");
  }
});

test("an unknown client is reported and refused before anything changes", async () => {
  const stranger = await openZooKeeper(stage.lab.inventory.old);
  const preview = await stage.pulumi.preview();
  await stranger.close();
  const text = refused(preview);
  const refusal = `${BRIDGE_ADDRESS}: found 1 connection to the source, and no consumer that it belongs to`;
  // Only one resource reports the problem. The CLI prints it twice: immediately, and in the summary.
  expect(text.split(refusal)).toHaveLength(1 + 2);
});

test("a reviewed plan is refused if metrika.xml, the leader's data directory or a host key has changed", async () => {
  ended(await stage.pulumi.preview(["--save-plan", planFile]));
  const installed = () => disksOf(stage.new, ["/root", "/etc/ssh"]);
  const before = installed();
  const refusedFor = async (pattern: RegExp) => {
    // No `--skip-preview`, because the preview of `up` compares the saved plan with the hosts before any change.
    const up = await stage.pulumi.run(["up", "--yes", "--plan", planFile]);
    expect(refused(up)).toMatch(pattern);
    expect(changesOf(before, installed())).toEqual([]);
  };

  const replica = stage.lab.host("ck2");
  await must(
    replica.exec(["bash", "-c", `cp -p ${METRIKA_XML} /root/kept; echo '<!-- edited -->' >>${METRIKA_XML}`]),
  );
  await refusedFor(/violates plan.*ck2:.*metrika\.xml/s);
  await must(replica.exec(["cp", "-p", "/root/kept", METRIKA_XML]));

  const target = stage.lab.host("zk-new3");
  const keys = "/etc/ssh/ssh_host_ed25519_key";
  const newKey = `cp -p ${keys} /root/kept; rm ${keys}; ssh-keygen -q -t ed25519 -N '' -f ${keys}`;
  await must(target.exec(["bash", "-c", newKey]));
  await refusedFor(/zk-new3\.connection\.hostKey: found/);
  await must(target.exec(["cp", "-p", "/root/kept", keys]));

  const modes = await Promise.all(stage.old.map(modeOf));
  const leader = stage.lab.host(stage.old[modes.indexOf("leader")]?.name ?? "no leader");
  const { home } = stage.lab.inventory.source;
  const zkServer = `${home}/bin/zkServer.sh`;
  const moveData = async (from: string, to: string) => {
    const edit = `sed -i 's,^dataDir=.*,dataDir=${to},' ${home}/conf/zoo.cfg`;
    await must(
      leader.exec(["bash", "-c", `${zkServer} stop && mv ${from} ${to} && ${edit} && ${zkServer} start`]),
    );
    await untilQuorum(stage.old);
    await untilWritable(stage.clickhouse);
  };
  await moveData(ZK_DATA_DIR, "/opt/moved");
  await refusedFor(new RegExp(`${leader.name}.*dataDir=/opt/moved`, "s"));
  await moveData("/opt/moved", ZK_DATA_DIR);
});

test("a reviewed plan runs if nothing has changed, and a second up touches no host", async () => {
  ended(await stage.pulumi.preview(["--save-plan", planFile]));
  ended(await stage.pulumi.up(["--plan", planFile]));
  const before = await settledDisks(stage.lab.specs, LOGS_OF_OTHERS);
  ended(await stage.pulumi.up(["--expect-no-changes"]));
  expect(changesOf(before, disksOf(stage.lab.specs, LOGS_OF_OTHERS))).toEqual([]);
});

function transactions() {
  return Promise.all(stage.old.map(({ name }) => transactionsOn(name)));
}

async function must(run: Promise<{ code: number; stderr: string }>): Promise<void> {
  const { code, stderr } = await run;
  if (code !== 0) throw new Error(stderr);
}
