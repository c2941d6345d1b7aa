/**
 * Migrates and rolls back the ensemble of real HDFS and HBase servers, with the consumers that `init` writes, while a client
 * puts rows. Each test continues from the state that the previous test left.
 */
import { buildInitOptions } from "../../lab/stack-config";
import { findLogTimes, HADOOP_HOSTS, startHdfsAndHBase } from "../clients/hadoop";
import { Witness } from "../clients/real-clients";
import { expectSuccess } from "../harness/expect";
import { useStage } from "../harness/stage";

/** The default of `ha.zookeeper.session-timeout.ms` in Hadoop 3. */
const ZKFC_SESSION_TIMEOUT_MS = 10_000;
const SITE_FILES = ["/etc/hadoop/conf/core-site.xml", "/etc/hbase/conf/hbase-site.xml"];

const stage = useStage({ scenario: "apps", systemd: true, znodes: 50 });

const readSiteFiles = () =>
  HADOOP_HOSTS.flatMap((host) => SITE_FILES.map((path) => String(stage.lab.host(host).readFile(path))));

let client: Witness;
let originalSiteFiles: string[];
beforeAll(async () => {
  await startHdfsAndHBase(stage.lab);
  originalSiteFiles = readSiteFiles();
  client = await Witness.startHBaseClient(stage.lab);
}, 900_000);
afterAll(() => client?.kill());

test("init writes a consumer for each role", async () => {
  stage.pulumi.configure({ reports: undefined });
  const wrote = await stage.runCli("init", ...buildInitOptions(stage.lab.inventory), "--accept-host-keys");
  expect(wrote).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("Consumers: zkfc, hbase-regionservers, hbase-masters"),
  });
});

test("the migration repoints every role", async () => {
  expectSuccess(await stage.pulumi.run(["config", "set", "reports", stage.pulumi.reports]));
  const since = Date.now();
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the target is active/);
  // HBase's list has no ports, and keeps that form.
  const servers = stage.lab.inventory.new;
  for (const file of readSiteFiles())
    expect(file).toContain(
      file.includes("hbase.zookeeper.quorum") ? servers.replaceAll(/:\d+/g, "") : servers,
    );
  await expectUndisturbedSince(since);
});

test("the rollback points every role back", async () => {
  expectSuccess(await stage.pulumi.run(["config", "set", "active", "source"]));
  const since = Date.now();
  expect(expectSuccess(await stage.pulumi.up())).toMatch(/DONE +the source is active/);
  expect(readSiteFiles()).toEqual(originalSiteFiles);
  await expectUndisturbedSince(since);
});

async function expectUndisturbedSince(since: number): Promise<void> {
  const findTimes = (unit: string, pattern: RegExp) => findLogTimes(stage.lab, unit, pattern, since);
  const deactivations = findTimes("hadoop-hdfs-namenode", /Stopping services started for active state/);
  const activations = findTimes(
    "hadoop-hdfs-zkfc",
    /Controller: Successfully transitioned .* to active state/,
  );
  const gapsMs = deactivations.map((start) => (activations.find((end) => end > start) ?? Infinity) - start);
  const masterFailovers = findTimes("hbase-master", /Registered as active master/).length;
  console.log(
    `HDFS was without an active NameNode for [${gapsMs.join()}] ms; ${masterFailovers} HBase master failover`,
  );
  await client.expectNoFaults("puts");
  expect({ failovers: gapsMs.length, masterFailovers }).toEqual({ failovers: 1, masterFailovers: 1 });
  expect(Math.max(...gapsMs)).toBeLessThan(ZKFC_SESSION_TIMEOUT_MS);

  // The first region server's regions were open again before the second one was stopped.
  const stops = findTimes("hbase-regionserver", /STOPPING region server/);
  const closings = findTimes("hbase-regionserver", /HRegion: Closed ledger,/);
  const openings = findTimes("hbase-regionserver", /AssignRegionHandler: Opened ledger,/);
  const countBeforeSecondStop = (times: number[]) => times.filter((time) => time < (stops[1] ?? 0)).length;
  expect(stops).toHaveLength(2);
  expect(closings).not.toEqual([]);
  expect(countBeforeSecondStop(openings)).toBe(countBeforeSecondStop(closings));
}
