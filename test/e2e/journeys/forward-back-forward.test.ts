/**
 * Migrates by snapshot from 3.4.5 under load, rolls back with `active: source`, migrates again, and rolls back with
 * `destroy`. No acknowledged write may be missing after any move. Along the way, Pulumi's state is once outdated and
 * once lost.
 *
 * The trees are compared znode by znode after the data has moved and before any consumer uses it. A live move has no
 * such moment without writes.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { moveData } from "../../../core/operations/migration/move";
import { buildLabArguments } from "../../lab/arguments";
import type { Load } from "../../lab/load/process";
import { METRIKA_XML, waitForWritableTables } from "../../lab/clickhouse";
import { queryServerMode } from "../../lab/old-zookeeper";
import { PulumiStack } from "../../lab/pulumi";
import { discoverMigrationArgs } from "../direct/discovered";
import { listConnectedClients, listConnectedServers } from "../harness/connections";
import { expectSuccess, buildPulumiTargetFlags } from "../harness/expect";
import { findFilesOnHosts } from "../harness/disks";
import { withServerOnCopiedFiles } from "../harness/old-files";
import { useStage } from "../harness/stage";
import { diffTrees, isEphemeral, probeNextSequenceNumber, readTree } from "../harness/tree";

/** The source runs ZooKeeper 3.4.5, the version that Cloudera's CDH ships. */
const stage = useStage({ znodes: 3_000, sourceVersion: "3.4.5", metrics: true, strategy: "snapshot" });

let load: Load;
let originals: string[];
beforeAll(async () => {
  originals = await hashMetrikaFiles();
  stage.configure(undefined, { withLoad: true });
  load = await stage.startLoad();
});

test("a migration preserves every persistent znode and its next sequence number", async () => {
  await load.waitForWrites();
  const modes = await Promise.all(stage.old.map(queryServerMode));
  const leader = stage.lab.host(stage.old[modes.indexOf("leader")]?.name ?? "no leader");

  // Moves only the data, which is refused through Pulumi. The consumer stays fenced, so neither side receives writes.
  expectSuccess(await stage.pulumi.up(buildPulumiTargetFlags("ZooKeeperEnsemble")));
  const written = buildLabArguments(stage.lab.inventory, { withLoad: true });
  await moveData(await discoverMigrationArgs({ ...written, strategy: "snapshot" }), "target", {
    log: () => undefined,
  });
  const target = `${stage.new[0]?.address}:2181`;
  const after = await readTree(target);
  await withServerOnCopiedFiles(leader, stage.lab.inventory.source.home, async (source) => {
    const before = await readTree(source);
    expect(before.size).toBeGreaterThan(3_000);
    expect(diffTrees(before, after)).toEqual([]);
    expect([...after.values()].filter(({ stat }) => isEphemeral(stat))).toEqual([]);
    const parents = [
      "/",
      "/seed/g0000",
      "/clickhouse/tables/01-01/events/log",
      "/clickhouse/tables/01-01/metrics/log",
    ];
    for (const parent of parents) {
      expect([parent, await probeNextSequenceNumber(target, parent)]).toEqual([
        parent,
        await probeNextSequenceNumber(source, parent),
      ]);
    }
  });

  expectSuccess(await stage.pulumi.up());
  await expectNoWritesLost("new");
});

test("active: source rolls back, and a second migration works from an outdated Pulumi state", async () => {
  const backup = join(stage.pulumi.folder, "backup.json");
  writeFileSync(backup, await stage.pulumi.export());

  stage.configure((config) => (config.active = "source"), { withLoad: true });
  expectSuccess(await stage.pulumi.up());
  await expectNoWritesLost("old");
  logWritePause("back by active: source", await stage.pulumi.outputs());
  expect(await hashMetrikaFiles()).toEqual(originals);

  // The outdated state still records the target as active.
  expectSuccess(await stage.pulumi.run(["stack", "import", "--file", backup]));
  expect(await readActiveSide()).toBe("target");
  expectSuccess(await stage.pulumi.refresh());
  expect(await readActiveSide()).toBe("source");
  stage.configure(undefined, { withLoad: true });
  expectSuccess(await stage.pulumi.up());
  await expectNoWritesLost("new");
});

test("after Pulumi's state is lost, up adopts the existing migration and restarts nothing", async () => {
  const before = await listServerProcesses();
  expect(before).not.toContain("");
  await PulumiStack.create(stage.pulumi.folder, stage.buildConfig({ withLoad: true }));
  expect(expectSuccess(await stage.pulumi.up())).toContain("5 created");
  expect(await stage.pulumi.outputs()).toMatchObject({ activeSide: "target" });
  expect(await listServerProcesses()).toEqual(before);
});

test("destroy rolls back, restores the configuration files and leaves no temporary files", async () => {
  const began = Date.now();
  const destroyed = expectSuccess(await stage.pulumi.destroy());
  console.log(
    `destroy took ${((Date.now() - began) / 1000).toFixed(1)} s\n${extractTimelineLines(destroyed)}`,
  );
  expect(destroyed).toMatch(/DONE +the source is active/);
  await expectNoWritesLost("old");
  expect(await hashMetrikaFiles()).toEqual(originals);
  expect(await findFilesOnHosts(stage.lab, LEFTOVERS_EXPRESSION)).toEqual([]);
});

/** Returns the pid and start time of the server on each target and ClickHouse host. */
function listServerProcesses(): Promise<string[]> {
  const find = "ps -eo pid,lstart,args | grep -E '[Q]uorumPeerMain|[c]lickhouse-server' | cut -c1-40";
  return Promise.all(
    [...stage.new, ...stage.clickhouse].map(
      async ({ name }) => (await stage.lab.host(name).exec(["sh", "-c", find])).stdout,
    ),
  );
}

/** The active side of the migration in Pulumi's state. */
async function readActiveSide(): Promise<unknown> {
  const { deployment } = JSON.parse(await stage.pulumi.export()) as {
    deployment: { resources: readonly { urn: string; outputs?: Record<string, unknown> }[] };
  };
  return deployment.resources.find(({ urn }) => urn.includes("ZkDataMigration::"))?.outputs?.["activeSide"];
}

/**
 * Expects every acknowledged write on the given ensemble and on both replicas, which must be connected only to that
 * ensemble. The load resumes afterwards.
 */
async function expectNoWritesLost(side: "old" | "new"): Promise<void> {
  await load.waitForWrites();
  await expectConnectedOnlyToEnsemble(side);
  await stage.expectNoWritesLost(side);
}

function hashMetrikaFiles(): Promise<string[]> {
  return Promise.all(
    stage.clickhouse.map(
      async ({ name }) => (await stage.lab.host(name).exec(["sha256sum", METRIKA_XML])).stdout,
    ),
  );
}

/**
 * Expects that both replicas are writable and use only the given ensemble, and that the other ensemble has no clients.
 */
async function expectConnectedOnlyToEnsemble(side: "old" | "new"): Promise<void> {
  await waitForWritableTables(stage.clickhouse);
  const [on, off] = side === "new" ? [stage.new, stage.old] : [stage.old, stage.new];
  const wanted = on.map(({ address }) => address);
  for (const { name } of stage.clickhouse) {
    const servers = await listConnectedServers(stage.lab.host(name));
    expect([name, servers.length > 0, servers.filter((server) => !wanted.includes(server))]).toEqual([
      name,
      true,
      [],
    ]);
  }
  for (const { name } of off)
    expect([name, await listConnectedClients(stage.lab.host(name))]).toEqual([name, []]);
}

/**
 * A `find` expression for the provider's locks, staging directories and partial files, except the journal's directory.
 */
const LEFTOVERS_EXPRESSION = `\\( -name '.*pulumi*' -o -name '*.tmp' -o -name '.*.part*' \\) \
  -not -path './var/lib/pulumi-zookeeper*' -not -path './var/lib/clickhouse/*'`;

function logWritePause(what: string, outputs: Record<string, unknown>): void {
  console.log(`${what}: write pause ${JSON.stringify(outputs["writePauseSeconds"])} s`);
}

function extractTimelineLines(output: string): string {
  return output
    .split("\n")
    .filter((line) => /(fence|copy|compact) \d/.test(line))
    .join("\n");
}
