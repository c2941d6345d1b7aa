/**
 * Tests that the preview changes nothing and reports what matters, that `up` then does exactly what was reviewed, and
 * how the migration is finalized.
 */
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { STATE_DIRECTORY } from "../../../core/journal/state-directory";
import { OpCode } from "../../../core/zookeeper/protocol/files/txn-types";
import { METRIKA_XML, queryClickHouse, waitForWritableTables } from "../../lab/clickhouse";
import { BRIDGE_ADDRESS, ZK_DATA_DIR, ZK_DATA_LOG_DIR } from "../../lab/layout";
import { queryServerMode, waitForLabQuorum } from "../../lab/old-zookeeper";
import { openNativeSession } from "../../lab/zookeeper-session";
import {
  diffFingerprints,
  fingerprintDisks,
  fingerprintSettledDisks,
  readLoggedTransactions,
} from "../harness/disks";
import { expectSuccess, expectRefusal } from "../harness/expect";
import { useStage } from "../harness/stage";

const stage = useStage({ znodes: 1_000 });
const planFile = join(tmpdir(), `journey-plan-${process.pid}.json`);
beforeEach(() => stage.configure());
afterAll(() => rm(planFile, { force: true }));
/**
 * Paths that change regardless of the preview. ClickHouse's background clean-up writes to the source's transaction
 * logs.
 */
const IGNORED_PATHS = [`${ZK_DATA_LOG_DIR}/version-2`];
/** Also ignores the directory of ClickHouse's query_log table, which every query of the preview changes. */
beforeAll(async () => {
  for (const host of stage.clickhouse) {
    await queryClickHouse(host, "SYSTEM FLUSH LOGS");
    const directory = await queryClickHouse(
      host,
      "SELECT data_paths[1] FROM system.tables WHERE name = 'query_log'",
    );
    IGNORED_PATHS.push(directory.replace(/\/$/, ""));
  }
});

/** If this machine has the directory, the preview's flush of it would copy it into a host's overlay, as if it were new. */
beforeAll(() =>
  Promise.all(
    stage.old.map(({ name }) => stage.lab.host(name).exec(["touch", "--no-create", STATE_DIRECTORY])),
  ),
);

test("a preview says what will be done, and changes nothing on any host", async () => {
  const secret = "never-to-be-seen-1f6b";
  stage.configure((config) => (config.sshPassword = secret));
  const modes = await Promise.all(stage.old.map(queryServerMode));
  const leader = stage.old[modes.indexOf("leader")]?.name ?? "no leader";
  const unknownClient = await openNativeSession(stage.lab.inventory.old);
  const [before, logged] = [
    await fingerprintSettledDisks(stage.lab.specs, IGNORED_PATHS),
    await readSourceTransactions(),
  ];
  const preview = await stage.pulumi.preview();
  const after = fingerprintDisks(stage.lab.specs, IGNORED_PATHS);
  expect(diffFingerprints(before, after)).toEqual([]);
  // Other clients may write in their existing sessions, but the preview must not have opened a session.
  for (const [index, since] of (await readSourceTransactions()).entries()) {
    expect(since.slice(logged[index]?.length).filter(({ type }) => type === OpCode.createSession)).toEqual(
      [],
    );
  }
  await unknownClient.close();
  const text = expectSuccess(preview);

  console.log(text);
  const review = text.slice(text.indexOf("Diagnostics:"), text.indexOf("Outputs:"));
  expect(review.trim().split("\n").length).toBeLessThanOrEqual(30);
  expect(review).toMatch(new RegExp(`3\\.4\\.14 .*${leader} \\(leader\\).* → 3\\.7\\.1`));
  expect(review).toMatch(/under 2 000 znodes/);
  expect(review).toContain(`${BRIDGE_ADDRESS}: is forwarded, and keeps its session`);
  expect(review).not.toMatch(/Inherited|Checked later|step \d/);
  expect(review).toMatch(/WRITES PAUSE +about [\d.]+ m?s.*, aborted after 3 s/);

  const plan = await stage.readPlan();
  expect(plan).toMatch(new RegExp(`\\d  zk-new1 +replicate from ${leader} until caught up`));
  expect(plan).toMatch(
    /Not inherited .*autopurge\.purgeInterval=0 \(becomes 24\).*snapCount=\d+, logging and JMX options/,
  );
  expect(plan).toMatch(/Inherited .*maxClientCnxns=1000/s);
  expect(plan).toMatch(new RegExp(`^.*\n +By hand +- give the addresses .*: ${BRIDGE_ADDRESS}`));
  expect(plan).toContain("root.logger=");
  expect(plan).toContain("after this step, rolling back means copying the data back");
  for (const { address } of stage.old) expect(plan).toMatch(new RegExp(`- +<host>${address}</host>`));
  for (const { address } of stage.new) expect(plan).toMatch(new RegExp(`\\+ +<host>${address}</host>`));
  for (const shown of [text, plan]) {
    expect(shown).not.toContain(secret);
    expect(shown).not.toContain("PRIVATE KEY");
  }
});

test("without forwarding, an unknown client is reported and refused before anything changes", async () => {
  stage.configure((config) => (config.options["forwardClientPort"] = false));
  const unknownClient = await openNativeSession(stage.lab.inventory.old);
  const preview = await stage.pulumi.preview();
  await unknownClient.close();
  const text = expectRefusal(preview);
  const refusal = `${BRIDGE_ADDRESS}: this client has 1 connection to the source, and belongs to no consumer`;
  // Only one resource reports the problem. The CLI prints it twice: immediately, and in the summary.
  expect(text.split(refusal)).toHaveLength(1 + 2);
});

test("a problem that all target hosts have is reported once", async () => {
  stage.configure((config) => Object.assign(config["target"] as object, { logDir: "/etc/ssh" }));
  const text = expectRefusal(await stage.pulumi.preview());
  const summary = text.slice(text.indexOf("Diagnostics:"));
  for (const { name } of stage.new) expect(summary).toContain(`${name}:/etc/ssh`);
  expect(summary.split("[folder-not-exclusive]")).toHaveLength(1 + 1);
});

test("a reviewed plan is refused if metrika.xml or a host key has changed", async () => {
  expectSuccess(await stage.pulumi.preview(["--save-plan", planFile]));
  const fingerprintTargetDisks = () => fingerprintDisks(stage.new, ["/root", "/etc/ssh"]);
  const before = fingerprintTargetDisks();
  const expectPlanRefused = async (pattern: RegExp) => {
    // No `--skip-preview`, because the preview of `up` compares the saved plan with the hosts before any change.
    const up = await stage.pulumi.run(["up", "--yes", "--plan", planFile]);
    expect(expectRefusal(up)).toMatch(pattern);
    expect(diffFingerprints(before, fingerprintTargetDisks())).toEqual([]);
  };

  const replica = stage.lab.host("ck2");
  await expectCommandSucceeds(
    replica.exec(["bash", "-c", `cp -p ${METRIKA_XML} /root/kept; echo '<!-- edited -->' >>${METRIKA_XML}`]),
  );
  await expectPlanRefused(/violates plan.*ck2:.*metrika\.xml/s);
  await expectCommandSucceeds(replica.exec(["cp", "-p", "/root/kept", METRIKA_XML]));

  const target = stage.lab.host("zk-new3");
  const keys = "/etc/ssh/ssh_host_ed25519_key";
  const newKey = `cp -p ${keys} /root/kept; rm ${keys}; ssh-keygen -q -t ed25519 -N '' -f ${keys}`;
  await expectCommandSucceeds(target.exec(["bash", "-c", newKey]));
  await expectPlanRefused(/zk-new3\.connection\.hostKey: \S+ shows ssh-ed25519 /);
  await expectCommandSucceeds(target.exec(["cp", "-p", "/root/kept", keys]));
});

test("a reviewed plan runs if nothing has changed, and a second up touches no host", async () => {
  expectSuccess(await stage.pulumi.preview(["--save-plan", planFile]));
  expectSuccess(await stage.pulumi.up(["--plan", planFile]));
  const before = await fingerprintSettledDisks(stage.lab.specs, IGNORED_PATHS);
  expectSuccess(await stage.pulumi.up(["--expect-no-changes"]));
  expect(diffFingerprints(before, fingerprintDisks(stage.lab.specs, IGNORED_PATHS))).toEqual([]);
});

test("finalized rules out a rollback and allows deleting the source's data, and destroy then touches no host", async () => {
  const finalize = () =>
    stage.configure((config) => {
      config["finalized"] = true;
      config.options["cleanUpSource"] = true;
    });
  finalize();
  expect(expectSuccess(await stage.pulumi.preview())).toMatch(/Closes +the rollback, for good/);
  expect(await describeSourceDataPresence()).toEqual(["zk-old1: there", "zk-old2: there", "zk-old3: there"]);
  expectSuccess(await stage.pulumi.up());
  expect(await describeSourceDataPresence()).toEqual(["zk-old1: gone", "zk-old2: gone", "zk-old3: gone"]);

  stage.configure((config) => (config["active"] = "source"));
  expect(expectRefusal(await stage.pulumi.preview())).toMatch(
    /\[(rollback-after-finalize|finalized-removed)\]/,
  );
  finalize();

  const liveData = [`${ZK_DATA_DIR}/version-2`, `${ZK_DATA_LOG_DIR}/version-2`, "/var/lib/clickhouse"];
  const before = fingerprintDisks(stage.lab.specs, liveData);
  expectSuccess(await stage.pulumi.destroy());
  expect(diffFingerprints(before, fingerprintDisks(stage.lab.specs, liveData))).toEqual([]);
  await waitForLabQuorum(stage.new);
  await waitForWritableTables(stage.clickhouse);
});

function describeSourceDataPresence(): Promise<string[]> {
  return Promise.all(
    stage.old.map(async ({ name }) => {
      const { code } = await stage.lab.host(name).exec(["test", "-e", `${ZK_DATA_DIR}/version-2`]);
      return `${name}: ${code === 0 ? "there" : "gone"}`;
    }),
  );
}

function readSourceTransactions() {
  return Promise.all(stage.old.map(({ name }) => readLoggedTransactions(name)));
}

async function expectCommandSucceeds(run: Promise<{ code: number; stderr: string }>): Promise<void> {
  const { code, stderr } = await run;
  if (code !== 0) throw new Error(stderr);
}
