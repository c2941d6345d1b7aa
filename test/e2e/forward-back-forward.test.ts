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
import type { Load } from "../lab/load/process";
import { METRIKA_XML, untilWritable } from "../lab/clickhouse";
import { modeOf } from "../lab/old-zookeeper";
import { PulumiStack } from "../lab/pulumi";
import { clientsOf, serversOf } from "./harness/connections";
import { ended, only } from "./harness/expect";
import { findOn } from "./harness/disks";
import { withOldFiles } from "./harness/old-files";
import { useStage } from "./harness/stage";
import { differences, isEphemeral, nextNumber, readTree } from "./harness/tree";

/** The published procedure moves CDH's ensemble, which is 3.4.5. */
const stage = useStage({ znodes: 3_000, sourceVersion: "3.4.5", metrics: true, strategy: "snapshot" });

let load: Load;
let originals: string[];
beforeAll(async () => {
  originals = await metrikas();
  stage.configure(undefined, { withLoad: true });
  load = await stage.startLoad();
});

test("a migration preserves every persistent znode and its next sequence number", async () => {
  await load.untilWriting();
  const modes = await Promise.all(stage.old.map(modeOf));
  const leader = stage.lab.host(stage.old[modes.indexOf("leader")]?.name ?? "no leader");

  // Moves only the data. The consumer stays fenced, so neither side receives writes.
  ended(await stage.pulumi.up(only("ZooKeeperEnsemble", "ZkDataMigration")));
  const target = `${stage.new[0]?.address}:2181`;
  const after = await readTree(target);
  await withOldFiles(leader, stage.lab.inventory.source.home, async (source) => {
    const before = await readTree(source);
    expect(before.size).toBeGreaterThan(3_000);
    expect(differences(before, after)).toEqual([]);
    expect([...after.values()].filter(({ stat }) => isEphemeral(stat))).toEqual([]);
    const parents = [
      "/",
      "/seed/g0000",
      "/clickhouse/tables/01-01/events/log",
      "/clickhouse/tables/01-01/metrics/log",
    ];
    for (const parent of parents) {
      expect([parent, await nextNumber(target, parent)]).toEqual([parent, await nextNumber(source, parent)]);
    }
  });

  ended(await stage.pulumi.up());
  await expectComplete("new");
});

test("active: source rolls back, and a second migration works from an outdated Pulumi state", async () => {
  const backup = join(stage.pulumi.folder, "backup.json");
  writeFileSync(backup, await stage.pulumi.export());

  stage.configure((config) => (config.active = "source"), { withLoad: true });
  ended(await stage.pulumi.up());
  await expectComplete("old");
  report("back by active: source", await stage.pulumi.outputs());
  expect(await metrikas()).toEqual(originals);

  // The outdated state still records the target as active.
  ended(await stage.pulumi.run(["stack", "import", "--file", backup]));
  expect(await activeSide()).toBe("target");
  ended(await stage.pulumi.refresh());
  expect(await activeSide()).toBe("source");
  stage.configure(undefined, { withLoad: true });
  ended(await stage.pulumi.up());
  await expectComplete("new");
});

test("after Pulumi's state is lost, up adopts the existing migration and restarts nothing", async () => {
  const before = await processes();
  expect(before).not.toContain("");
  await PulumiStack.create(stage.pulumi.folder, stage.config({ withLoad: true }));
  expect(ended(await stage.pulumi.up())).toContain("5 created");
  expect(await stage.pulumi.outputs()).toMatchObject({ activeSide: "target" });
  expect(await processes()).toEqual(before);
});

test("destroy rolls back, restores the configuration files and leaves no temporary files", async () => {
  const began = Date.now();
  const destroyed = ended(await stage.pulumi.destroy());
  console.log(`destroy took ${((Date.now() - began) / 1000).toFixed(1)} s\n${timelines(destroyed)}`);
  expect(destroyed).toMatch(/DONE +the source is active/);
  await expectComplete("old");
  expect(await metrikas()).toEqual(originals);
  expect(await findOn(stage.lab, LEFT_OVERS)).toEqual([]);
});

/** Returns the pid and start time of the server on each target and ClickHouse host. */
function processes(): Promise<string[]> {
  const find = "ps -eo pid,lstart,args | grep -E '[Q]uorumPeerMain|[c]lickhouse-server' | cut -c1-40";
  return Promise.all(
    [...stage.new, ...stage.clickhouse].map(
      async ({ name }) => (await stage.lab.host(name).exec(["sh", "-c", find])).stdout,
    ),
  );
}

/** The active side of the migration in Pulumi's state. */
async function activeSide(): Promise<unknown> {
  const { deployment } = JSON.parse(await stage.pulumi.export()) as {
    deployment: { resources: readonly { urn: string; outputs?: Record<string, unknown> }[] };
  };
  return deployment.resources.find(({ urn }) => urn.includes("ZkDataMigration::"))?.outputs?.["activeSide"];
}

/**
 * Expects every acknowledged write on the given ensemble and on both replicas, which must be connected only to that
 * ensemble. The load resumes afterwards.
 */
async function expectComplete(side: "old" | "new"): Promise<void> {
  await load.untilWriting();
  await expectOn(side);
  await stage.expectComplete(side);
}

function metrikas(): Promise<string[]> {
  return Promise.all(
    stage.clickhouse.map(
      async ({ name }) => (await stage.lab.host(name).exec(["sha256sum", METRIKA_XML])).stdout,
    ),
  );
}

/**
 * Expects that both replicas are writable and use only the given ensemble, and that the other ensemble has no clients.
 */
async function expectOn(side: "old" | "new"): Promise<void> {
  await untilWritable(stage.clickhouse);
  const [on, off] = side === "new" ? [stage.new, stage.old] : [stage.old, stage.new];
  const wanted = on.map(({ address }) => address);
  for (const { name } of stage.clickhouse) {
    const servers = await serversOf(stage.lab.host(name));
    expect([name, servers.length > 0, servers.filter((server) => !wanted.includes(server))]).toEqual([
      name,
      true,
      [],
    ]);
  }
  for (const { name } of off) expect([name, await clientsOf(stage.lab.host(name))]).toEqual([name, []]);
}

/**
 * A `find` expression for the provider's locks, staging directories and partial files, except the journal's directory.
 */
const LEFT_OVERS = `\\( -name '.*pulumi*' -o -name '*.tmp' -o -name '.*.part*' \\) \
  -not -path './var/lib/pulumi-zookeeper*' -not -path './var/lib/clickhouse/*'`;

function report(what: string, outputs: Record<string, unknown>): void {
  console.log(`${what}: write pause ${JSON.stringify(outputs["writePauseSeconds"])} s`);
}

function timelines(output: string): string {
  return output
    .split("\n")
    .filter((line) => /(fence|copy|compact) \d/.test(line))
    .join("\n");
}
